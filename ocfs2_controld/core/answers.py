"""How long the members may take to answer, and whether one that is overdue may be expelled. Pure.

A member is expelled from the view if it has not answered within the grace time, or sends a message that cannot be
parsed. One that reports a slow call to its kernel gets 150 s more. One whose vote is needed for quorum is not expelled
for silence.

A daemon that has just started, and has no table yet, cannot expel those that have one: they ignore it. If none of them
answers, the new daemon still continues alone. Should one of them answer later, the two disagree about the view. The new
daemon then exits, so that its successor starts afresh. If its node has a mount, it stays, and the late node is fenced
or expelled again (group/views.py).

An expelled node, or one that has to reset, is evicted from corosync after two seconds, so that no state exchange waits
for it. That is done only if a majority of the configured nodes remains.
"""

from collections.abc import Iterator
from typing import Final

from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import lost_lives, needs_fence
from ocfs2_controld.core.votes import is_majority
from protocol.frozen import cached_for_last
from protocol.group import Group, GroupTable, Slow
from protocol.identity import Life

KERNEL_SECONDS: Final = 150.0
"""The extra time for a member whose kernel is slow. By default Linux gives up a TCP connect after 127 s."""
FENCE_CALL_SECONDS: Final = 300.0
"""How long one of two nodes may delay its Statement for a fence call (core/crossing.py)."""


def statement_deadline(state: State) -> float:
    """Return the time at which a member is expelled if it has not sent its Statement for the current view."""
    own = state.channel.statements.get(state.member)
    extra = FENCE_CALL_SECONDS if own is not None and own.patient else 0.0
    return state.channel.since + state.settings.grace_seconds + extra


def missing_answers(g: Group) -> tuple[Life, ...]:
    """Return the members that have not yet confirmed the group's current STOP or START."""
    return g.unstopped or tuple(x for x in g.members if x not in g.answers)


def waits_for_other_fence(state: State, g: Group) -> bool:
    """Whether a member that is late with this group's START must not be expelled, since it may be waiting for a fence.

    That is assumed if it is also a member of a group that has an unfenced lost node. A has F and G mounted, and C is
    lost in F. A's daemon is replaced during a START of G, and the new daemon cannot tell whether G has lost C too. So
    it starts G only once C's node entry has been removed, and F keeps that entry in use until C is fenced.
    """
    table = state.table
    if table is None or not state.driver.rules.replays_fenced:
        return False
    waiting = _members_awaiting_a_fence(table)
    return bool(waiting) and not waiting.isdisjoint(missing_answers(g))


@cached_for_last
def _members_awaiting_a_fence(table: GroupTable) -> frozenset[Life]:
    """The members of the groups that wait for a fence. Cached, because each group of a recovery asks in each step."""
    unfenced = set(needs_fence(table))
    return frozenset(x for g in table.groups.values() if not unfenced.isdisjoint(g.lost) for x in g.members)


def slow_report(state: State, fs: str, node: int) -> Slow | None:
    """The member's report that a slow kernel call delays its answer to this START; None if it has sent none."""
    report = state.local(fs).slow.get(node)
    return report if report is not None and report.start == state.group(fs).start else None


def answer_deadline(state: State, fs: str, node: int, since: float) -> float:
    """Return when a member is expelled for not confirming a STOP or START. `since` is when that became possible."""
    return since + state.settings.grace_seconds + (KERNEL_SECONDS if slow_report(state, fs, node) else 0.0)


def slow_after(state: State) -> float:
    """Return after how many seconds this node tells the others that its kernel is slow: well before they expel it."""
    return min(state.settings.report_after, state.settings.grace_seconds / 4)


def overdue(state: State, now: float) -> Iterator[tuple[int, float]]:
    """Yield each other node whose Statement, or confirmation of a STOP or START, is overdue, and when it was due."""
    if state.channel.change is None:
        view, due = state.view, statement_deadline(state)
        if view is not None and state.member in state.channel.statements and due <= now:
            yield from ((m.node, due) for m in view.members if m not in state.channel.statements)
        return
    for fs, local in state.locals.items():
        if local.awaited_since is not None:
            for life in missing_answers(state.group(fs)):
                due = answer_deadline(state, fs, life.node, local.awaited_since)
                if life != state.me and due <= now:
                    yield life.node, due


def expulsion_costs_quorum(state: State, node: int) -> bool:
    """Whether the others would lose their majority by expelling this node.

    An expelled member of a group resets, or is fenced. Of five nodes one has failed, and the kernels of three are slow
    to recover. Expelling them one after another would turn a long wait into one that only an operator can end.
    """
    if state.table is None:
        return False
    users = {x.node for g in state.table.groups.values() for x in g.members}
    lost = {x.node for x in lost_lives(state.table) if not x.unknown} - state.present.keys()
    staying = state.engine.members - lost - (users & {m.node for m in state.channel.expelled})
    return node in users and is_majority(state.engine, staying) and not is_majority(state.engine, staying - {node})
