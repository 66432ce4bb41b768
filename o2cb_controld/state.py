"""The state of the state machine, and the Step that modifies it.

A step works on a copy of the state (libo2cb.daemon.machine). State, Slot and Request are modified in place in that
copy. All other values are frozen and replaced whole.

The exhaustive search uses the state as a key, so two states with the same future must compare equal. Fields that cannot
affect later decisions (times, delays, counters, the last message logged) are excluded from comparison. The search
passes math.inf as the time of every event, which makes every Tick due.
"""

from dataclasses import dataclass, field
from enum import Enum

from libo2cb.daemon import machine
from libo2cb.drivers import traits
from libo2cb.engine.kinds import remedies_for
from libo2cb.engine.port import ConfiguredNode
from libo2cb.engine.votes import DEFAULT_VOTES, Votes
from libo2cb.events import Event, log
from libo2cb.kernel.limits import NodeLimits, Remedies, node_limits
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.status.setup import DEFAULT_SETUP, Setup
from o2cb_controld.actions import Action
from o2cb_controld.topology import Difference, EntryBoots, Need, difference
from protocol.frozen import EMPTY, FrozenMap, frozen, replace
from protocol.identity import NodeIdentity, Ring


class Phase(Enum):
    """The phase of one node entry. Entries in ABSENT and CORRECT have no slot."""

    ABSENT = "no entry is wanted, and none exists"
    CORRECT = "the wanted entry exists"
    DEFERRED = "differs; may not be changed yet"
    LOCKING = "exclusive lock requested"
    LISTING = "exclusive lock held, links being listed"
    REMOVING = "exclusive lock held, rmdir under way"
    MAKING = "exclusive lock held, mkdir under way"
    PINNED = "differs; a lock or a link holds it"
    REFUSED = "differs; the kernel returned an error"


SETTLED = (Phase.ABSENT, Phase.CORRECT)
IN_FLIGHT = (Phase.LOCKING, Phase.LISTING, Phase.REMOVING, Phase.MAKING)
"""Phases in which a result is pending and the exclusive lock is or may be held."""
BLOCKED = (Phase.PINNED, Phase.REFUSED)
"""Phases in which the change is blocked, and is retried after a delay."""


class Pin(Enum):
    """What blocked a change at its last attempt."""

    LOCK = "lock"
    LINK = "link"
    HEARTBEAT = "disk heartbeat"
    HEARTBEAT_UNKNOWN = "a disk heartbeat that cannot be seen"
    MONITOR = "it is this node, and lockspaces can be created"
    KERNEL = "kernel"


@frozen
class Cause:
    """Why a change is queued.

    Attributes:
        pin: what blocks it.
        regions: the regions involved, for LINK, HEARTBEAT and HEARTBEAT_UNKNOWN.
        errno: the kernel's error, for KERNEL.
    """

    pin: Pin
    regions: tuple[str, ...] = ()
    errno: int = 0


@dataclass(slots=True, unsafe_hash=True)
class Slot:
    """A queued or running change of one node entry.

    Attributes:
        directory: the directory whose links were last listed.
        cause: the last obstacle found; kept during a retry.
        backoff: retry delay in seconds after a kernel error.
        last_reason: the reason last logged or sent in WAITING.
    """

    phase: Phase
    directory: str = ""
    cause: Cause | None = None
    backoff: float = field(default=0.0, compare=False)
    retry_at: float = field(default=0.0, compare=False)
    last_reason: str = field(default="", compare=False)

    @property
    def in_flight(self) -> bool:
        """Whether a result is pending."""
        return self.phase in IN_FLIGHT

    @property
    def blocked(self) -> bool:
        """Whether the change is blocked; it is retried at `retry_at`."""
        return self.phase in BLOCKED


class LockState(Enum):
    """The phase of one LOCK request. Requests in GONE are not kept."""

    ASKED = "nothing answered yet"
    QUEUED = "QUEUED was answered"
    GRANTED = "LOCKED was handed to the event loop"
    GONE = "finished or cancelled"


@dataclass(slots=True, unsafe_hash=True)
class Request:
    """An unfinished LOCK request.

    Attributes:
        request: its id on that connection.
        identity: the node identity to lock.
        reason: the reason last sent in QUEUED.
        errno: why the last grant could not be sent, until it is retried; otherwise 0.
        retry_at: when to retry the grant.
        ring: the ring that the membership has yet to reach (LOCKIN).
        links_listed: a listing of the node's links began after the request arrived (dlm driver).
    """

    connection: int
    request: int
    identity: NodeIdentity
    phase: LockState = LockState.ASKED
    reason: str = field(default="", compare=False)
    errno: int = 0
    retry_at: float = field(default=0.0, compare=False)
    ring: Ring | None = None
    links_listed: bool = False


class Requests(FrozenMap[tuple[int, int], Request]):
    """Requests by connection and id. Order affects equality, because they are answered in order of arrival."""

    __slots__ = ()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Requests) and super().__eq__(other) and list(self) == list(other)

    __hash__ = FrozenMap.__hash__


@frozen
class Engine:
    """What the membership layer (corosync, or the sandbox's) has reported.

    Attributes:
        up: it is responding.
        cluster: the cluster of its last EngineUp; "" before the first.
        local: this node's number; 0 before the first EngineUp.
        configured: its nodelist.
        members: the members; None from EngineUp until the first membership.
        quorate: for status only; no decision here depends on it.
        ring: the ring id of this membership. A LOCKIN waits for one at least as new as its own.
        reason: why it is not up.
        notes: warnings about its configuration, for the operator.
        renumbered: this node's number in the configuration, if the running corosync uses another; otherwise 0.
        votes: how it counts votes.
        do: the remedy while it is not up, if that is not simply to start it.
    """

    up: bool = False
    cluster: str = ""
    local: int = 0
    configured: tuple[ConfiguredNode, ...] = ()
    members: tuple[int, ...] | None = None
    quorate: bool = False
    ring: Ring | None = None
    reason: str = field(default="it has not answered since this daemon started", compare=False)
    notes: tuple[str, ...] = field(default=(), compare=False)
    renumbered: int = 0
    votes: Votes = field(default=DEFAULT_VOTES, compare=False)
    do: str = field(default="", compare=False)


class Tree(Enum):
    """The state of this cluster's configfs directory."""

    UNREAD = "not read yet"
    READING = "being read for the first time"
    MAKING = "being created"
    EXISTS = "adopted or created"
    GONE = "removed for shutdown"


class Move(Enum):
    """The phase of this node's move to a new cluster name, node id or address (move.py)."""

    UNREAD = "the entries have not been read yet"
    REMOVING = "the outdated entries that were found at the start are being removed"
    NONE = "not needed, or given up"
    DUE = "tried again at move_at"
    CHECKING = "finding out whether this daemon may restart itself"


class ShutdownPhase(Enum):
    """The phase of this daemon's shutdown."""

    RUNNING = "no"
    CLAIMING = "taking the service lock"
    INSPECTING = "service lock held; checking for users"
    PROMISED = "the membership layer may stop; service lock held until it does"
    EMPTYING = "removing the node entries, the local one last"
    CLOSING = "removing the cluster"
    ENDED = "exiting"


@frozen
class ExitRequest:
    """A request to exit: a signal by name, or corosync's shutdown request."""

    signal: str = ""
    question: int | None = None


@frozen
class WaitRecord:
    """The record of one wait, for invariant 17.

    Attributes:
        changed: when the reason last changed.
        logged: the reason last logged; "" if none.
        node: the number of the node whose change waits; 0 for none.
    """

    since: float
    reason: str
    changed: float
    logged: str = ""
    node: int = 0


@frozen
class Totals:
    """Counters for status."""

    refused_signals: tuple[tuple[str, int], ...] = ()
    last_refusal: str = ""
    violations: int = 0
    surprises: int = 0


@dataclass(slots=True, unsafe_hash=True)
class State:
    """The complete state of o2cb_controld.

    Attributes:
        expected: the only cluster that the configuration allows; "" for any.
        report_after: seconds after which a wait is reported.
        fencing: fencing.kind of the configuration; "" if these daemons do not fence (classic driver).
        setup: the commands that remedies suggest on this node; its engine is "" if advice need not fit one.
        engine: what the membership layer has reported.
        tree: the state of the cluster directory.
        entries: the node entries in it, sorted by name.
        wanted: the entries that the last membership calls for, sorted by number; kept while corosync is down.
        readdressed: running members whose address a reload changed, until they leave or the entry is updated.
        slots: queued or running changes, by node number. A node without a slot has none.
        requests: unfinished LOCKs, by connection and id, in order of arrival.
        peers: connections that have used the ordering protocol.
        shutdown: the shutdown phase.
        exit_requests: unanswered requests to exit.
        entry_boots: what the driver remembers of the entries; None if an entry serves every boot of its node.
        move: the phase of the move to a new identity.
        move_at: when it is tried again.
        errno: why the cluster directory cannot be created, read or removed, while that is being retried.
        error_text: an explanation of that error, if more is known than the errno.
        retrying: whether a retry is in progress.
        ready: readiness as last reported (invariant 16).
        unready: the last reported reason for not being ready.
        granted: grants sent, by connection and number, until UNLOCKED or disconnection. For status, and to recognize
            a node's first lockspace.
        retry_at: when to retry the operation on the cluster directory.
        give_up_at: when the shutdown is abandoned.
        waits: the current waits, by subject, such as "removal of n3".
        wake_at: the last WakeAt.
    """

    driver: str
    port: int
    expected: str = ""
    report_after: float = 5.0
    fencing: str = ""
    setup: Setup = DEFAULT_SETUP
    engine: Engine = field(default=Engine())
    tree: Tree = Tree.UNREAD
    entries: tuple[NodeEntry, ...] = ()
    wanted: tuple[NodeIdentity, ...] = ()
    readdressed: frozenset[int] = frozenset()
    slots: FrozenMap[int, Slot] = EMPTY
    requests: FrozenMap[tuple[int, int], Request] = field(default_factory=Requests)
    peers: frozenset[int] = frozenset()
    shutdown: ShutdownPhase = ShutdownPhase.RUNNING
    exit_requests: tuple[ExitRequest, ...] = ()
    entry_boots: EntryBoots | None = None
    move: Move = Move.UNREAD
    move_at: float = field(default=0.0, compare=False)
    errno: int = 0
    error_text: str = field(default="", compare=False)
    retrying: bool = False
    ready: bool = False
    unready: str = field(default="", compare=False)
    granted: frozenset[tuple[int, int]] = frozenset()
    retry_at: float = field(default=0.0, compare=False)
    give_up_at: float = field(default=0.0, compare=False)
    waits: FrozenMap[str, WaitRecord] = field(default=EMPTY, compare=False)
    wake_at: float | None = field(default=None, compare=False)
    totals: Totals = field(default=Totals(), compare=False)

    @property
    def may_change(self) -> bool:
        """Whether entries may be changed: the membership is known, or the daemon is shutting down."""
        if self.tree is not Tree.EXISTS:
            return False
        return self.shutdown is ShutdownPhase.EMPTYING or (self.engine.up and self.engine.members is not None)

    @property
    def shutting_down(self) -> bool:
        """Whether the entries are being removed or are gone, because nothing needs this daemon any more."""
        return self.shutdown in (ShutdownPhase.EMPTYING, ShutdownPhase.CLOSING, ShutdownPhase.ENDED)

    @property
    def remedies(self) -> Remedies:
        """The remedies for invalid configuration values."""
        return remedies_for(self.setup.engine, self.setup.driver)

    @property
    def limits(self) -> NodeLimits:
        """The node ids and addresses that the kernel accepts."""
        engine = self.engine
        return node_limits(self.driver, next((n.address for n in engine.configured if n.number == engine.local), ""))

    def target(self) -> tuple[NodeIdentity, ...]:
        """Return the entries that should exist now. At shutdown that is only the local one, until it is the last."""
        if not self.shutting_down:
            return self.wanted
        local = self.engine.local
        alone = all(s.number == local for s in self.entries)
        return () if alone else tuple(w for w in self.wanted if w.number == local)

    def difference(self) -> Difference:
        """Return the difference between the target and the existing entries."""
        return difference(self.target(), self.entries, self.engine.local, self.entry_boots)

    def need(self, number: int) -> Need:
        """Return the next operation on this node's entry."""
        return self.difference().need(number)

    def phase(self, number: int) -> Phase:
        """Return the phase of this node's entry."""
        slot = self.slots.get(number)
        if slot is not None:
            return slot.phase
        return Phase.ABSENT if self.difference().entry(number) is None else Phase.CORRECT

    @property
    def _by_number(self) -> bool:
        """Whether directories are named by nodeid, as the DLM's are."""
        return traits(self.driver).lockspaces

    def name_of(self, number: int) -> str:
        """Return a node's display name: from the nodelist, or else from its entry."""
        configured = (c.name for c in self.engine.configured if c.number == number)
        entries = (s.name for s in self.entries if number and s.number == number and not self._by_number)
        return next(configured, None) or next(entries, None) or f"nodeid {number}"

    def display_name(self, directory: str) -> str:
        """Return the display name of a directory: its own name, or the node's if directories are named by nodeid."""
        return self.name_of(int(directory)) if self._by_number else directory

    def with_display_name(self, identity: NodeIdentity) -> NodeIdentity:
        """Return the identity with the node's display name, as in `display_name`."""
        return replace(identity, name=self.name_of(identity.number)) if self._by_number else identity


_NEW = Slot(Phase.ABSENT)


class Step(machine.Step[State, Action]):
    """One step of this state machine.

    Attributes:
        linked: the node that a listing received in this step showed to be linked; 0 if none.
    """

    linked = 0

    def slot(self, number: int) -> Slot:
        """Return a node's slot for modification, creating it if there is none."""
        self.state.slots, slot = self.owned(self.state.slots, number, _NEW)
        return slot

    def clear_slot(self, number: int) -> None:
        """Discard a node's slot, because no change is pending."""
        self.state.slots = self.state.slots.without(number)

    def request(self, asked: Request) -> Request:
        """Return this request for modification."""
        self.state.requests, request = self.owned(self.state.requests, (asked.connection, asked.request), asked)
        return request

    def drop_request(self, asked: Request) -> None:
        """Discard a finished request."""
        self.state.requests = self.state.requests.without((asked.connection, asked.request))

    def surprise(self, state: str, cause: str, level: str = "error") -> None:
        """Log an event that should be impossible in this state, and count it for status."""
        totals = self.state.totals
        self.state.totals = replace(totals, surprises=totals.surprises + 1)
        self.do(log(Event.SURPRISE, level, state=state, cause=cause))
