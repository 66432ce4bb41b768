"""Fences a node that is still in corosync but blocks the others' I/O, for example because it has lost its disks. Pure.

plugins/stuck detects such a node and asks for this. The fence runs like `fence now`: one attempt, on this node. But no
operator has judged the situation, so it begins only while no membership change, other fence or recovery is in progress.
"""

from ocfs2_controld.core import votes
from ocfs2_controld.core.events import FenceStuck, NoLongerStuck
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.table import lost_lives
from ocfs2_controld.fence import calls, coordinator


def unrest(state: State, now: float) -> str:
    """Return why a member that blocks the others must not be fenced yet: what else is going on. Empty if nothing is."""
    if not state.complete or state.table is None or not state.has_quorum:
        return "the membership is changing, or there is no quorum"
    if state.fences or calls.targets(state) or state.evictions or lost_lives(state.table):
        return "another fence or a recovery is under way"
    if any(hold.until > now for hold in state.fencing.holds.values()):
        return "corosync or a daemon may be restarting on a node"
    if any(state.grace_ends(node, now) > now for node in state.engine.members):
        return "a node's daemon has not answered yet"
    return ""


def can_fence(state: State) -> bool:
    """Whether this node may fence without an operator: it has a working fence method, and quorum was not forced."""
    automatic = state.settings.fencing is FencingKind.AUTOMATIC
    return automatic and state.fencing.fence_obstacle is None and not votes.votes_lowered(state)


def handle(s: Step, event: FenceStuck | NoLongerStuck) -> None:
    """Begin the fence of a member that blocks the others, unless the cluster has changed since the plugin decided.

    If the plugin reports that the member has recovered, a running fence tries no further level of devices.
    """
    state = s.state
    if isinstance(event, NoLongerStuck):
        if event.life in state.fences:
            s.fence(event.life).healed = True
    elif event.change == state.channel.change and can_fence(state) and not unrest(state, s.now):
        coordinator.fence_stuck(s, event.life)
