"""Tracks since when a daemon has been down. A crash loop must not restart its grace time at each start. Pure.

B's daemon crashes a moment after each start. C fails, and A cannot recover without B's answer. If each start of B's
daemon counted as its return, B would never be fenced, and the volume would stay frozen.
"""

from collections.abc import Iterable
from typing import Final

from ocfs2_controld.core.cluster import Comeback
from ocfs2_controld.core.fence_time import left_a_quorum
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from protocol.frozen import replace
from protocol.group import Phase, ViewMember

STABLE_SECONDS: Final = 5.0
"""A daemon that has run this long after its Statement counts as back, even if an answer from it is outstanding."""


def daemon_left(s: Step, node: int) -> None:
    """Start the grace time of a node whose daemon has exited. After a crash loop's short run, continue the old one."""
    state, comeback = s.state, s.state.comebacks.get(node)
    since = s.now if comeback is None or _was_back(state, node, comeback, s.now) else comeback.away_since
    state.away, state.comebacks = state.away.put(node, since), state.comebacks.without(node)
    # C is cut off while B's daemon is being replaced, and takes B for failed. If C's table wins at the heal, nothing
    # shows any more that only B's daemon is down. B's fence must still wait for the grace time.
    if state.engine.appeared.get(node, since) < since:
        state.engine = replace(state.engine, appeared=state.engine.appeared.put(node, since))


def daemon_joined(s: Step, node: int) -> None:
    """Note that a node's daemon has rejoined the CPG group, but keep the time of its exit in case it crashes again.

    If the node has left the ring meanwhile, that was a restart of corosync, and no crash of the daemon.
    """
    state = s.state
    if node in state.away and not left_a_quorum(state, node):
        state.comebacks = state.comebacks.put(node, Comeback(state.away[node]))
    state.away = state.away.without(node)


def corosync_left(s: Step, node: int) -> None:
    """Forget a daemon's earlier exit when the quorum service reports its node gone, which may be after its return."""
    s.state.comebacks = s.state.comebacks.without(node)


def nodes_returned(s: Step, nodes: Iterable[int]) -> None:
    """Restart the grace time of the nodes that are in the ring again, because this daemon could not see them meanwhile.

    B's daemon is down when A is cut off. It returns, and is being replaced an hour later when the network heals. A must
    not count that hour.
    """
    state = s.state
    for node in nodes:
        state.comebacks = state.comebacks.without(node)
        if node in state.away:
            state.away = state.away.put(node, s.now)


def statement_received(s: Step, node: int) -> None:
    """Note when a restarted daemon has sent its first Statement. STABLE_SECONDS count from then."""
    comeback = s.state.comebacks.get(node)
    if comeback is not None and comeback.statement_at is None:
        s.state.comebacks = s.state.comebacks.put(node, replace(comeback, statement_at=s.now))


def others_have_waited(s: Step, members: Iterable[ViewMember]) -> None:
    """Count the daemons of a view as back, because one of them has waited the whole grace time for this one.

    A's daemon hangs, and B's is restarted. When A wakes, it reads of B's start, Statement and next exit all at once.
    That looks like a crash loop, and would get B fenced for the time that it has waited for A.
    """
    for member in members:
        s.state.comebacks = s.state.comebacks.without(member.node)


def node_left(s: Step, node: int) -> None:
    """Forget that a node's daemon was down, because the whole node has left corosync and gets no grace time."""
    s.state.away, s.state.comebacks = s.state.away.without(node), s.state.comebacks.without(node)


def _was_back(state: State, node: int, comeback: Comeback, now: float) -> bool:
    if comeback.statement_at is None:
        return False
    return now - comeback.statement_at >= STABLE_SECONDS or not _holds_up(state, node)


def _holds_up(state: State, node: int) -> bool:
    """Whether a stopped group waits for this node's answer, and not for a fence or for quorum."""
    table = state.table
    if table is None or not state.has_quorum:
        return False
    stopped = (g for g in table.groups.values() if g.phase in (Phase.STOP, Phase.START, Phase.RECOVER))
    ready = (g for g in stopped if set(g.lost) <= set(table.fenced))
    return any(x.node == node and x not in g.answers for g in ready for x in g.members)
