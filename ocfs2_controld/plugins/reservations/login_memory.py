"""Keeps what this daemon knows of fences' logins, and tells the controller, the members, its successor and status.

The rules are in unanswered_logins.py and login_queue.py.
"""

import time
from collections.abc import Callable, Mapping, Sequence

from libo2cb.events import Event, log
from libo2cb.fence.scsi.login import Login
from libo2cb.fence.scsi.record import Record
from libo2cb.fence.scsi.sessions import UNANSWERED_SECONDS, HeldWrite
from libo2cb.status.process import reported_wait
from libo2cb.status.reason import Reason
from libo2cb.status.schema import Lost, Ocfs2Report
from ocfs2_controld.core.events import WritesHeld
from ocfs2_controld.core.plugin import PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.reservations import unanswered_logins
from ocfs2_controld.plugins.reservations.exchange import KeyExchange
from ocfs2_controld.plugins.reservations.login_queue import LoginQueue
from ocfs2_controld.plugins.reservations.unanswered_logins import HeldWrites
from protocol.frozen import EMPTY, replace
from protocol.reservations import Announcement, Session


class LoginMemory:
    """It belongs to the event loop.

    Args:
        changed: is called when the result of `for_record` has changed.

    Attributes:
        held: the nodes for which a login has been unanswered.
    """

    def __init__(self, context: PluginContext, exchange: KeyExchange, changed: Callable[[], None]) -> None:
        self.held: HeldWrites = EMPTY
        self._context = context
        self._exchange = exchange
        self._changed = changed
        self._state: State | None = None
        self._under_way: HeldWrites = EMPTY
        self._answered: HeldWrites = EMPTY  # the sessions that have ended; only status uses that
        self._posted: frozenset[int] = frozenset()
        self._queue = LoginQueue()

    # This daemon's logins.

    def set_under_way(self, node: int, sessions: frozenset[Session]) -> None:
        """Note that a login for one of these sessions follows; with none, that it has ended."""
        self._under_way = self._under_way.without(node)
        if sessions:
            self._under_way = self._under_way.put(node, self._of_own_fence(node, sessions, time.monotonic()))
        self._publish()

    def note_unanswered(self, node: int, sessions: frozenset[Session], since: float) -> None:
        """Note that each of these sessions needs a login that succeeds."""
        if node in self._answered:
            self._answered = self._answered.without(node)
            self._publish()
        self._add(node, self._of_own_fence(node, sessions, since))

    def note_answered(self, node: int, ended: frozenset[Session]) -> None:
        """Note the sessions that have ended. A later attempt still logs in again, which then takes no time."""
        if node in self.held:
            self._answered = self._answered.put(node, HeldWrite(ended, time.monotonic()))
            self._publish()

    def _of_own_fence(self, node: int, sessions: frozenset[Session], since: float) -> HeldWrite:
        return HeldWrite(sessions, since, unanswered_logins.fenced_member(self._state, node) if self._state else "")

    def note_sent(self, session: Session, login: Login) -> None:
        """Note a login that takes a place in the target's queue."""
        self._queue.add(session, login)
        self._changed()

    def due_in_queue(self, own: Mapping[Session, bool]) -> list[Session]:
        """Forget the logins that have ended, and return those to send now. See `LoginQueue.due`."""
        before = self._queue.waiting
        self._queue.collect()
        if self._queue.waiting != before:
            self._changed()
        return self._queue.due(own, [session for write in self.held.values() for session in write.sessions])

    # The controller, the other members, and the next daemon.

    def inherit(self, inherited: Record) -> None:
        """Take over what the previous daemon of this boot knew."""
        self._queue.waiting = inherited.waiting
        self._keep(inherited.held)

    def for_record(self, record: Record) -> Record:
        """Add what the next daemon needs. It would get no answer to a login that is under way."""
        held = self.held
        for node, write in self._under_way.items():
            held = unanswered_logins.add(held, node, write)
        return replace(record, held=held, waiting=self._queue.waiting)

    def update(self, state: State) -> None:
        """Forget the nodes whose fence is over."""
        self._state = state
        if self.held:
            self._keep(self.held)

    def adopt(self, announcement: Announcement) -> None:
        """Take over the unanswered logins that another member has announced."""
        for each in announcement.unanswered:
            self._add(each.node, HeldWrite(frozenset(each.sessions), time.monotonic() - UNANSWERED_SECONDS, each.boot))
        self._tell_controller()

    def _add(self, node: int, write: HeldWrite) -> None:
        is_new = node not in self.held
        self._keep(unanswered_logins.add(self.held, node, write))
        if is_new and node in self.held and self._state:
            cause = unanswered_logins.explain(self._state.engine.name(node), UNANSWERED_SECONDS).reason.why
            self._context.logger.write(log(Event.NOTE, "warning", cause=cause))

    def _keep(self, held: HeldWrites) -> None:
        if self._state is not None:
            held = unanswered_logins.still_needed(held, self._state)
        if held == self.held:
            return
        self.held = held
        for node in self._answered.keys() - held.keys():
            self._answered = self._answered.without(node)
        self._publish()

    def _publish(self) -> None:
        self._exchange.amend_logins(
            unanswered=unanswered_logins.announced(self.held),
            logging_in=unanswered_logins.announced(self._under_way),
            answered=unanswered_logins.announced(self._answered),
        )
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

    # Status.

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add a wait for each such node, and name it as the reason why that is not fenced yet."""
        waits, reasons = [], {}
        for node, write in self.held.items():
            ended = self._ended_sessions(node)
            if self._state is None or write.sessions <= ended:
                continue
            name, seconds = self._state.engine.name(node), time.monotonic() - write.since
            comeback = unanswered_logins.comeback(self._state, node, self._exchange.present)
            summary, reasons[node] = unanswered_logins.explain(name, seconds, comeback, answered=bool(ended))
            waits.append(reported_wait(f"the fence of {name}", seconds, reasons[node], summary=summary, node=node))
        if not waits:
            return report
        groups = tuple(it.model_copy(update={"lost": _explained(it.lost, reasons)}) for it in report.groups)
        unfenced = _explained(report.unfenced, reasons)
        return report.model_copy(update={"waits": (*waits, *report.waits), "groups": groups, "unfenced": unfenced})

    def _ended_sessions(self, node: int) -> set[Session]:
        """Those for which some member's login has succeeded since the target last kept that member waiting."""
        ended = set(self._answered[node].sessions if node in self._answered else ())
        for member in self._exchange.present:
            for each in self._exchange.announced[member].answered:
                if each.node == node:
                    ended.update(each.sessions)
        return ended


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
