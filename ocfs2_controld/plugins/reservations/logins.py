"""The daemon's part in the logins of libo2cb/fence/scsi/sessions.py: what it announces, remembers and shows."""

import asyncio
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.events import Event, log
from libo2cb.fence.scsi import iscsi_sessions, listing, login, sessions
from libo2cb.fence.scsi.disk import Disk
from libo2cb.fence.scsi.record import Record
from libo2cb.fence.scsi.rules import Cluster
from libo2cb.fence.secret_file import DeviceError
from libo2cb.status.process import reported_wait
from libo2cb.status.reason import Reason
from libo2cb.status.schema import Lost, Ocfs2Report
from libo2cb.threads import in_thread
from ocfs2_controld.core.events import WritesHeld
from ocfs2_controld.core.plugin import PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.reservations import held_writes
from ocfs2_controld.plugins.reservations.exchange import KeyExchange
from ocfs2_controld.plugins.reservations.login_queue import LoginQueue
from protocol.frozen import EMPTY, replace
from protocol.reservations import Announcement, Session

LOOK_SECONDS: Final = 1.0
"""Between two looks at this node's sessions."""
INSPECT_SECONDS: Final = 600.0
"""Between two inspections of the disks while nothing changes. The target may have got another kernel."""
RETRY_SECONDS: Final = 5.0
"""The first such pause if an obstacle was found, which may pass. It doubles each time."""
HEARD_SECONDS: Final = 2.0
"""For how long a sign of life of the array counts. A waiting login gets one each second."""


class Logins:
    """Implements `login.Watcher` for the threads of fences. All else belongs to the event loop.

    Args:
        changed: is called when `why_wait` or the result of `for_record` has changed.

    Attributes:
        held: the writes that the array is known to hold.
        why_wait: why a fence would wait on the disks without an abort; empty if it would log in, None if not known.
    """

    def __init__(self, context: PluginContext, exchange: KeyExchange, changed: Callable[[], None]) -> None:
        self.held: held_writes.HeldWrites = EMPTY
        self.why_wait: str | None = None
        self._context = context
        self._exchange = exchange
        self._changed = changed
        self._loop: asyncio.AbstractEventLoop | None = None
        self._state: State | None = None
        self._answered: set[int] = set()
        self._heard: dict[str, float] = {}
        self._under_way: held_writes.HeldWrites = EMPTY
        self._posted: frozenset[int] = frozenset()
        self._queue = LoginQueue()
        self._follows_sessions = False
        self._logged_in: frozenset[Session] = frozenset()
        self._own: dict[Session, bool] = {}  # whether each is logged in now

    # What a fence reports.

    def begins(self, node: int, sessions: frozenset[Session]) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._set_under_way, node, sessions))

    def ends(self, node: int) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._set_under_way, node, frozenset()))

    def sent(self, session: Session, login: login.Login) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._note_login, session, login))

    def unanswered(self, node: int, sessions: frozenset[Session], since: float) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._add, node, sessions, since))

    def answered(self, node: int) -> None:
        """See login.Watcher. A later attempt still logs in again, which then takes no time."""
        self._on_loop(partial(self._answered.add, node))

    def heard(self, disks: frozenset[str], at: float) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._heard.update, dict.fromkeys(disks, at)))

    def _on_loop(self, call: Callable[[], None]) -> None:
        if self._loop is not None:
            with suppress(RuntimeError):  # the daemon is ending
                self._loop.call_soon_threadsafe(self._context.guard(call))

    def running_arrays(self) -> set[str]:
        """The identifiers of the disks whose array has just acknowledged the connection of a waiting login."""
        now = time.monotonic()
        return {disk for disk, at in self._heard.items() if now - at < HEARD_SECONDS}

    # Held writes.

    def start(self, inherited: Record | None) -> None:
        """Take over what the previous daemon of this boot knew."""
        self._loop = asyncio.get_running_loop()
        if inherited is not None:
            self._queue.waiting = inherited.waiting
            self._keep(inherited.held)
            if inherited.held or inherited.waiting:  # at once: to find the disks can hang while they have no path
                self.follow_sessions()

    def for_record(self, record: Record) -> Record:
        """Add what the next daemon needs. It would get no answer to a login that is under way."""
        held = self.held
        for node, write in self._under_way.items():
            held = held_writes.add(held, node, write.sessions, write.since)
        return replace(record, held=held, waiting=self._queue.waiting, why_wait=self.why_wait or "")

    def update(self, state: State) -> None:
        """Forget the writes of the nodes whose fence is over."""
        self._state = state
        if self.held:
            self._keep(self.held)

    def adopt(self, announcement: Announcement) -> None:
        """Take over the unanswered logins that another member has announced."""
        for each in announcement.unanswered:
            self._add(each.node, each.sessions, time.monotonic() - sessions.UNANSWERED_SECONDS)
        self._tell_controller()

    def _add(self, node: int, theirs: Collection[Session], since: float) -> None:
        is_new = node not in self.held
        self._keep(held_writes.add(self.held, node, theirs, since))
        if is_new and node in self.held and self._state:
            name = self._state.engine.name(node)
            cause = held_writes.reason(name, sessions.UNANSWERED_SECONDS).why
            self._context.logger.write(log(Event.NOTE, "warning", cause=cause))

    def _keep(self, held: held_writes.HeldWrites) -> None:
        if self._state is not None:
            held = held_writes.still_needed(held, self._state)
        if held == self.held:
            return
        self.held = held
        self._answered &= held.keys()
        self._publish()

    def _set_under_way(self, node: int, theirs: frozenset[Session]) -> None:
        others = self._under_way.without(node)
        self._under_way = held_writes.add(others, node, theirs, time.monotonic()) if theirs else others
        self._publish()

    def _publish(self) -> None:
        """Tell the controller, the other members and the next daemon."""
        unanswered, logging_in = held_writes.announced(self.held), held_writes.announced(self._under_way)
        self._exchange.amend(unanswered=unanswered, logging_in=logging_in)
        self._tell_controller()
        self._changed()

    def _tell_controller(self) -> None:
        """The others' logins count from their start. If their daemon dies, the controller may hear of that first."""
        nodes = {*self.held, *self._under_way}
        for announcement in self._exchange.announced.values():
            nodes.update(each.node for each in announcement.logging_in)
        if nodes != self._posted:
            self._posted = frozenset(nodes)
            self._context.post(WritesHeld(self._posted))

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add a wait for each held write, and name it as the reason why its node is not fenced yet."""
        waits, reasons = [], {}
        for node, write in self.held.items():
            if self._state is not None and node not in self._answered:
                name, seconds = self._state.engine.name(node), time.monotonic() - write.since
                reasons[node] = held_writes.reason(name, seconds)
                summary = f"the array still holds a write of {name}"
                waits.append(reported_wait(f"the fence of {name}", seconds, reasons[node], summary=summary, node=node))
        if not waits:
            return report
        groups = tuple(it.model_copy(update={"lost": _explained(it.lost, reasons)}) for it in report.groups)
        unfenced = _explained(report.unfenced, reasons)
        return report.model_copy(update={"waits": (*waits, *report.waits), "groups": groups, "unfenced": unfenced})

    # This node's sessions, and the way of its fences.

    def follow_sessions(self) -> None:
        """Start the task below, unless it runs already."""
        if not self._follows_sessions:
            self._follows_sessions = True
            self._context.spawn(self.announce_sessions())

    async def announce_sessions(self) -> None:
        """Follow this node's sessions, in a task that no disk can hold up."""
        announced: tuple[Session, ...] | None = None
        boots = False
        while True:
            with suppress(OSError):  # no thread or descriptor to spare: try again
                self._own = await in_thread(_own_sessions, "sessions")
                found = tuple(self._own)
                if found != announced:
                    boots = bool(found) and await in_thread(iscsi_sessions.boots_from_iscsi, "sessions")
                    announced = found
                # A connection that fails later takes nothing back: the target has answered that login.
                logged_in = tuple(each for each in found if self._own[each] or each in self._logged_in)
                self._logged_in = frozenset(logged_in)
                self._exchange.amend(sessions=found, boots_from_iscsi=boots, logged_in=logged_in)
                await self._keep_place_in_queue()
            await asyncio.sleep(LOOK_SECONDS)

    async def _keep_place_in_queue(self) -> None:
        """Send the logins that login_queue.py asks for."""
        before = self._queue.waiting
        self._queue.collect()
        if self._queue.waiting != before:
            self._changed()
        held = [session for write in self.held.values() for session in write.sessions]
        for session in self._queue.due(self._own, held):
            await in_thread(partial(login.begin, session, self), "sessions")

    def _note_login(self, session: Session, sent: login.Login) -> None:
        self._queue.add(session, sent)
        self._changed()

    async def inspect(self, subject: Callable[[], tuple[Sequence[Disk], Cluster, object] | None]) -> None:
        """Keep `why_wait` up to date. A fence asks the disks for itself.

        Args:
            subject: returns the disks without an abort, the cluster, and a value that changes with the registrations.
                None while there is nothing to inspect, or a fence needs the disks.
        """
        inspected, due, pause = None, 0.0, RETRY_SECONDS
        while True:
            await asyncio.sleep(LOOK_SECONDS)
            if (found := subject()) is None:
                continue
            disks, cluster, registrations = found
            members = [(it.key, it.registering, it.sessions) for it in cluster.nodes if it.member]
            inputs = [disk.path for disk in disks], members, registrations
            if inputs != inspected or time.monotonic() >= due:
                with suppress(DeviceError, OSError):
                    self.why_wait = await in_thread(partial(_why_wait, disks, cluster), "sessions")
                    pause = RETRY_SECONDS if inputs != inspected else min(2 * pause, INSPECT_SECONDS)
                    inspected, due = inputs, time.monotonic() + (pause if self.why_wait else INSPECT_SECONDS)
                    self._changed()


def _own_sessions() -> dict[Session, bool]:
    return {session: iscsi_sessions.is_logged_in(path) for session, path in iscsi_sessions.find().items()}


def _explained(nodes: Sequence[Lost], reasons: Mapping[int, Reason]) -> tuple[Lost, ...]:
    """Give these nodes their reasons, unless something else holds their fence back."""
    explained = []
    for lost in nodes:
        reason = None if lost.fenced or lost.held else reasons.get(lost.number)
        if reason is None:
            explained.append(lost)
        else:
            fields = {"held": reason.why, "do": reason.do or None, "code": reason.code}
            explained.append(lost.model_copy(update=fields | {"needs_operator": reason.needs_operator}))
    return tuple(explained)


def _why_wait(disks: Sequence[Disk], cluster: Cluster) -> str:
    listings = {}
    for disk in disks:
        listings[disk.path] = found = listing.read(disk, disk.live_paths())
        if found.obstacle:
            return found.obstacle
    return login.why_unavailable() or sessions.outlook(cluster, listings)
