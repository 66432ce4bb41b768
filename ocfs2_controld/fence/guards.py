"""May this fence begin? The coordinator asks before it announces a fence, and again before it calls the method. Pure.

An operator's request has guards of its own (requests.py), and so has the next level of a running call (calls.py).
"""

from enum import Enum, auto

from ocfs2_controld.core import votes
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.machines import is_displaced
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.fence import timing
from protocol.group import NOBODY, FenceBegun
from protocol.identity import Life


class Permission(Enum):
    """Whether this node may begin a fence."""

    YES = auto()
    LATER = auto()  # it is this node's fence, but its time has not come
    NO = auto()
    UNABLE = auto()  # this node may fence nobody, and has to take back what it has announced


def may_begin(state: State, life: Life, now: float) -> Permission:
    """Whether this node may begin the fence of a boot that some group waits for."""
    if state.fencing.fence_obstacle is not None:
        return Permission.UNABLE  # this node is fenced itself, or may be (invariant 23)
    if votes.votes_lowered(state):
        return Permission.UNABLE  # it may be a single isolated node, and would power off the majority
    if not state.has_quorum:
        return Permission.NO  # the target may be with the majority
    if not _is_own_turn(state, life):
        return Permission.NO  # one node acts, so that no device is called twice
    if state.settings.fencing is FencingKind.COMMAND and is_displaced(state, life):
        return Permission.NO  # the device would hit the machine that has taken the target's name
    if life.unknown and state.join_block is not None:
        return Permission.NO  # it may be unseen because it runs dlm_controld, and this node may join nothing anyway
    if timing.due_at(state, life, now) > now:
        return Permission.LATER  # it may be restarting, or it is the survivor of two and has a head start
    if life.node in busy_nodes(state, besides=life):
        return Permission.LATER  # the fence of another of its boots covers this one too
    return Permission.YES


def _is_own_turn(state: State, life: Life) -> bool:
    """The lowest able node acts, unless another has announced this fence already."""
    if begun_elsewhere(state, life):
        return False
    announced = life in state.fences and state.fences[life].phase is FencePhase.ANNOUNCED
    return state.fencer == state.engine.local or (announced and announced_here(state, life))


def announced_here(state: State, life: Life) -> bool:
    """Whether this daemon has announced the fence. An announcement that was dropped with its change does not count."""
    by = state.table.begun.get(life) if state.table is not None else None
    return by == state.member or FenceBegun(life, state.member) in state.in_flight


def begun_elsewhere(state: State, life: Life) -> bool:
    """Whether another daemon is already fencing this boot."""
    by = state.table.begun.get(life, NOBODY) if state.table is not None else NOBODY
    return by not in (NOBODY, state.member)


def busy_nodes(state: State, besides: Life | None = None) -> set[int]:
    """Nodes that some member is fencing, or that this one has fenced and is about to announce."""
    here = {x.node for x, f in state.fences.items() if f.is_acting and x != besides}
    begun = state.table.begun if state.table is not None else {}
    return here | {x.node for x in begun if begun_elsewhere(state, x)}
