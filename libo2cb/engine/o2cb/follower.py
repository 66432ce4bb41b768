"""One process's part in the log: it reads the records, reports them to its ports, and appends what is due.

It has no thread, clock or I/O of its own, so the tests can run it against a model and interrupt it at every call.
"""

import errno
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, Protocol

from libo2cb.engine.o2cb import events
from libo2cb.engine.o2cb.log import Directory, Log
from libo2cb.engine.o2cb.record import Record
from libo2cb.engine.o2cb.requirements import O2cbSetup, Unusable, problems
from libo2cb.engine.o2cb.roster import Backoff, Client, Facts, Intent, Roster, is_disarmed, next_roster
from libo2cb.engine.o2cb.witness import Witness
from libo2cb.engine.port import ChannelDown, ChannelEvent, Configured, EngineDown, EngineUp, MembershipEvent
from libo2cb.engine.votes import Votes

KEEPER: Final = "o2cb_controld"
"""The name of the daemon that makes its node join and leave the cluster."""
VOTES: Final = Votes(single_partition=True)
MAX_MESSAGE_BYTES: Final = 64 * 1024
"""The limit on one message, and also on all messages of one record."""
MAX_BATCH: Final = 256
LIVE_INTERVAL: Final = 0.5
SETUP_INTERVAL: Final = 3.0


class Machine(Protocol):
    """What a Follower needs to know of its node, and to do there.

    The methods may block, and may raise Unusable or OSError.
    """

    boot: str
    pid: int
    started: int

    def now(self) -> float:
        """Return a monotonic time."""

    def new_id(self) -> str:
        """Return a random word, as the id of a log or a record."""

    def open(self) -> Directory:
        """Open the log's directory, having verified that it is on a classic cluster volume."""

    def setup(self) -> O2cbSetup:
        """Read O2CB's configuration."""

    def live(self) -> frozenset[int]:
        """Return the nodes that have a heartbeat in one of the log's regions."""

    def witnesses(self) -> Mapping[str, Witness]:
        """Return what this process has seen in each of the log's heartbeat regions. It never blocks."""

    def last_log(self) -> str | None:
        """Return the id of the log that this node last joined, in any boot; None if there was none."""

    def remember_log(self, log_id: str) -> None:
        """Store the id of the log that this node joins, so that it outlasts a reboot."""

    def pin(self) -> None:
        """Keep the heartbeat running, even if all processes exit and the control volume is unmounted."""

    def unpin(self) -> None:
        """Undo `pin`, so that the heartbeat can stop."""

    def dlm_in_use(self) -> bool:
        """Whether a lockspace exists or can be created."""

    def is_running(self, pid: int, started: int) -> bool:
        """Whether a process of this node still runs."""


@dataclass(eq=False)
class Subscription:
    """One connection of a port to the Follower. When it has ended, the port needs a new one.

    Attributes:
        name: the listener's, which is also the channel's.
        serial: unique within the process for a ChannelPort; None for a MembershipPort.
        outbox: messages that are not in the log yet.
        closing: the port asks to leave.
        up: it has had its first events.
        ended: it gets no more events, and nothing more is sent for it.
    """

    name: str
    deliver: Callable[[MembershipEvent | ChannelEvent], None]
    serial: int | None = None
    outbox: deque[bytes] = field(default_factory=deque)
    closing: bool = False
    up: bool = False
    ended: bool = False

    def down(self, reason: str) -> None:
        """Report that the engine cannot be used."""
        self.ended |= self.up
        self.deliver(EngineDown(reason) if self.serial is None else ChannelDown(reason))


class Follower:
    """Reads and writes the log for all ports of a process. Another thread may subscribe and evict while `step` runs.

    Args:
        machine: the node.
        grace: timeouts.grace.

    Attributes:
        roster: as of the last record read.
        setup: as last read; None before that.
        evictions: members to remove.
    """

    def __init__(self, machine: Machine, port: int, grace: float) -> None:
        self.machine = machine
        self.roster = Roster()
        self.setup: O2cbSetup | None = None
        self.evictions: set[int] = set()
        self._port, self._grace = port, grace
        self._new: deque[Subscription] = deque()
        self._subscriptions: list[Subscription] = []
        self._directory: Directory | None = None
        self._log: Log | None = None
        self._position = 0
        self._backoff = Backoff()
        self._writable = self._pinned = False
        self._roster_at = self._live_due = self._setup_due = 0.0

    @property
    def connected(self) -> bool:
        """Whether the log is open, which it is unless the last step has failed."""
        return self._log is not None

    def subscribe(self, subscription: Subscription) -> None:
        """Serve a port from the next step on."""
        self._new.append(subscription)

    def step(self) -> bool:
        """Read all new records, and append at most one. Returns whether there may be more to do at once."""
        while self._new:
            self._subscriptions.append(self._new.popleft())
            self._live_due = 0.0
        self._subscriptions = [each for each in self._subscriptions if not each.ended]
        try:
            log = self._log or self._connect()
            busy = self._read(log)
            return self._write(log) or busy
        except (Unusable, OSError) as error:
            self.fail(_explained(error))
            return False

    def fail(self, reason: str) -> None:
        """End all subscriptions, which may miss records from now on. The next step connects again."""
        self.disconnect()
        for subscription in self._active():
            subscription.ended = True
            subscription.down(reason)

    def disconnect(self) -> None:
        """Release the control volume."""
        directory, self._directory, self._log = self._directory, None, None
        if directory is not None:
            directory.close()

    def _active(self) -> list[Subscription]:
        return [each for each in self._subscriptions if not each.ended]

    def _connect(self) -> Log:
        self._directory = self.machine.open()
        self._refresh_setup()
        log = Log(self._directory, self.machine.new_id)
        record = log.read()
        # Ring numbers must never go back, since the daemons compare them.
        if record is None or self.roster.log_id not in ("", record.roster.log_id) or log.position < self._position:
            raise Unusable(
                f"the log in {self._directory.path} was replaced or has lost records: run `ocfs2_ctl replace` on all"
                " nodes at about the same time; mounts are kept"
            )
        self.roster, self._position, self._roster_at = record.roster, log.position, self.machine.now()
        self.evictions.clear()
        self._log, self._writable, self._pinned = log, False, False
        return log

    def _refresh_setup(self) -> O2cbSetup:
        old, new = self.setup, self.machine.setup()
        self.setup, self._setup_due = new, self.machine.now() + SETUP_INTERVAL
        if new != old:
            event = Configured(new.nodes, notes=self._problems(new), votes=VOTES, detection=new.longest_stall)
            for subscription in self._active():
                if subscription.up and subscription.serial is None:
                    subscription.deliver(event)
        return new

    def _problems(self, setup: O2cbSetup) -> tuple[str, ...]:
        return problems(setup, self._port, self._grace)

    def _client(self, subscription: Subscription, setup: O2cbSetup) -> Client:
        return Client(subscription.name, setup.local, self.machine.pid, self.machine.started, subscription.serial or 0)

    # Reading.

    def _read(self, log: Log) -> bool:
        before = log.position
        while (record := log.read()) is not None:
            self._apply(record)
            self._position = log.position
        return log.position != before

    def _apply(self, record: Record) -> None:
        old, new, boot = self.roster, record.roster, self.machine.boot
        # A node that joins may have been added to O2CB a moment ago, and the daemons need its name first.
        setup = self.setup if self.setup is not None and old.ring == new.ring else self._refresh_setup()
        self.roster = new
        if old.nodes != new.nodes:
            self._roster_at = self.machine.now()
            self.evictions.difference_update(set(old.members) - set(new.members))
        if old.has_member(setup.local, boot) and not new.has_member(setup.local, boot):
            self._lose_membership(setup, by=record.writer[0])
        for subscription in self._active():
            if subscription.serial is None:
                if subscription.up and old.ring != new.ring:
                    subscription.deliver(events.members_event(old, new))
            elif (client := self._client(subscription, setup)) in new.clients:
                subscription.up = True
                for event in events.channel_events(old, record, client):
                    subscription.deliver(event)
            elif subscription.up:
                subscription.down("this process has left its channel")

    def _lose_membership(self, setup: O2cbSetup, by: int) -> None:
        if by != setup.local:
            self._backoff = self._backoff.after_removal(self.machine.now())
        for subscription in self._active():
            if not self._is_keeper(subscription) or not subscription.closing:
                subscription.down(self._why_outside(setup))

    def _why_outside(self, setup: O2cbSetup) -> str:
        if found := self._problems(setup):
            return found[0]
        if self.machine.now() < self._backoff.until:
            return (
                f"another node has removed this one, which joins again after {self._backoff.seconds:g} s; if that"
                " repeats, make sure that all nodes see each other's heartbeat (/sys/kernel/debug/o2hb/livenodes)"
            )
        return f"this node has not joined through the control volume yet; {KEEPER} does that when it runs"

    # Writing.

    @staticmethod
    def _is_keeper(subscription: Subscription) -> bool:
        return subscription.name == KEEPER and subscription.serial is None

    def _write(self, log: Log) -> bool:
        """Append the change of the roster or the messages that are due. Return whether there were any.

        The append fails if the log has grown since it was read, so no outdated fact gets into it (rule 3).
        """
        now = self.machine.now()
        if now < self._live_due and not any(each.outbox or each.closing for each in self._subscriptions):
            return False
        setup = self.setup if self.setup is not None and now < self._setup_due else self._refresh_setup()
        facts, writer = self._facts(setup), (setup.local, self.machine.pid)
        wanted = next_roster(self.roster, facts)
        # A connection starts with a write, or a full volume would look usable again after every retry.
        if wanted != self.roster or not self._writable:
            self._writable |= log.append(Record(wanted, writer))
            self._live_due = 0.0
            return True
        self._live_due = now + LIVE_INTERVAL
        self._settle(setup, facts.intent)
        for subscription in self._active():
            if subscription.up and (batch := _batch(subscription.outbox)):
                if log.append(Record(self.roster, writer, self._client(subscription, setup), batch)):
                    for _ in batch:
                        subscription.outbox.popleft()
                    # The channels take turns, so that a flood of POSIX locks cannot hold up a recovery.
                    self._subscriptions.remove(subscription)
                    self._subscriptions.append(subscription)
                return True
        return False

    def _facts(self, setup: O2cbSetup) -> Facts:
        machine, intent = self.machine, self._intent(setup)
        live = machine.live()
        if setup.local not in live:
            raise Unusable("this node has no disk heartbeat: see the kernel's log (dmesg) for errors of o2hb")
        channels = {self._client(each, setup): each for each in self._active() if each.serial is not None}
        staying = {client for client, each in channels.items() if not each.closing or (each.up and each.outbox)}
        ended = (
            client
            for client in self.roster.clients - staying
            if client.node == setup.local
            and (client.pid == machine.pid or not machine.is_running(client.pid, client.started))
        )
        return Facts(
            setup.local,
            machine.boot,
            live,
            machine.witnesses(),
            self._roster_at,
            intent,
            frozenset(self.evictions),
            frozenset(ended),
            frozenset(staying),
        )

    def _intent(self, setup: O2cbSetup) -> Intent:
        """Return whether this node should join, leave or do nothing, and prepare a join (rule 4).

        A daemon that exits under a lockspace leaves its node a member, armed and pinned.
        """
        keeper = next(filter(self._is_keeper, self._active()), None)
        if keeper is None:
            return Intent.NONE
        if keeper.closing:
            return Intent.NONE if self.machine.dlm_in_use() else Intent.LEAVE
        # A member only warns of a bad setup: leaving would freeze its lockspaces.
        is_member = self.roster.has_member(setup.local, self.machine.boot)
        if not is_member and (self._problems(setup) or self.machine.now() < self._backoff.until):
            return Intent.NONE
        if not is_member and (last := self.machine.last_log()) != self.roster.log_id:
            if last is not None and any(is_disarmed(self.roster, node) for node in self.roster.nodes):
                return Intent.FORGET
            self.machine.remember_log(self.roster.log_id)
        if not self._pinned:
            self.machine.pin()
            self._pinned = True
        return Intent.JOIN

    def _settle(self, setup: O2cbSetup, intent: Intent) -> None:
        """Start the new subscriptions and end those that are closing. The roster must be up to date."""
        if intent is Intent.LEAVE:
            self.machine.unpin()
            self._pinned = False
        is_member = self.roster.has_member(setup.local, self.machine.boot)
        for subscription in self._active():
            if subscription.closing:
                if self._is_keeper(subscription):
                    # It may have begun to close after the intent was determined.
                    subscription.ended = intent is Intent.LEAVE or self.machine.dlm_in_use()
                elif subscription.serial is None or not subscription.up:
                    subscription.ended = True
            elif not is_member:
                if intent is not Intent.JOIN:
                    subscription.down(self._why_outside(setup))
            elif subscription.serial is None and not subscription.up:
                subscription.up = True
                notes, stall = self._problems(setup), setup.longest_stall
                up = EngineUp(setup.cluster, setup.local, setup.nodes, notes=notes, votes=VOTES, detection=stall)
                subscription.deliver(up)
                subscription.deliver(events.members_event(Roster(), self.roster))


def _batch(outbox: deque[bytes]) -> tuple[bytes, ...]:
    """Return the first messages that fit into a record. Another thread appends, so the deque is not iterated."""
    batch, size = [], 0
    for index in range(min(len(outbox), MAX_BATCH)):
        size += len(outbox[index])
        if size > MAX_MESSAGE_BYTES:
            break
        batch.append(outbox[index])
    return tuple(batch)


def _explained(error: Unusable | OSError) -> str:
    if isinstance(error, Unusable):
        return str(error)
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return "the control volume is full, so no node can join or be recovered: delete other files from it"
    if error.errno in (errno.EACCES, errno.EPERM):
        return "only root can use the control volume and the heartbeat regions"
    return f"the control volume or O2CB cannot be used ({error.strerror}): see the kernel's log (dmesg)"
