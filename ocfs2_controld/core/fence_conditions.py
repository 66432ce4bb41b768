"""The conditions under which this node may begin a fence. Pure.

fence/guards.py acts on those that are not met, and status/fencing.py puts them into words.
"""

from collections.abc import Iterator
from enum import Enum, auto

from ocfs2_controld.core import votes
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.fence_time import due_at
from ocfs2_controld.core.machines import is_displaced
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from protocol.group import NOBODY, FenceBegun
from protocol.identity import Life


class FenceObstacle(Enum):
    """A condition of a fence that is not met. `fence_obstacles` has the reason for each."""

    UNABLE = auto()
    VOTES_LOWERED = auto()
    NO_QUORUM = auto()
    OTHER_FENCER = auto()
    NAME_TAKEN = auto()
    JOINS_BLOCKED = auto()
    NOT_DUE = auto()
    NODE_BUSY = auto()


def fence_obstacles(state: State, life: Life, now: float) -> Iterator[FenceObstacle]:
    """Yield each reason why this node may not begin to fence a lost boot now, the most serious first."""
    if state.fencing.fence_obstacle is not None:
        yield FenceObstacle.UNABLE  # this node is fenced itself, or may be (invariant 23)
    if votes.votes_lowered(state):
        yield FenceObstacle.VOTES_LOWERED  # it may be a single isolated node, and would power off the majority
    if not state.has_quorum:
        yield FenceObstacle.NO_QUORUM  # the target may be with the majority
    if not _is_own_turn(state, life):
        yield FenceObstacle.OTHER_FENCER  # one node acts, so that no device is called twice
    if state.settings.fencing is FencingKind.AUTOMATIC and is_displaced(state, life):
        yield FenceObstacle.NAME_TAKEN  # the device would hit the machine that has taken the target's name
    if life.unknown and state.join_block is not None:
        yield FenceObstacle.JOINS_BLOCKED  # the target may run dlm_controld, and this node may join nothing anyway
    if due_at(state, life, now) > now:
        yield FenceObstacle.NOT_DUE  # the target may be restarting, or it is the survivor of two and has a head start
    if life.node in busy_nodes(state, besides=life):
        yield FenceObstacle.NODE_BUSY  # the fence of another of its boots covers this one too


def _is_own_turn(state: State, life: Life) -> bool:
    """Whether this node is the one to fence this boot: the lowest that can, unless another has announced it first."""
    if begun_elsewhere(state, life):
        return False
    announced = life in state.fences and state.fences[life].phase is FencePhase.ANNOUNCED
    return state.fencer == state.engine.local or (announced and announced_here(state, life))


def announced_here(state: State, life: Life) -> bool:
    """Whether this daemon has announced the fence, and that message has been delivered or is still on its way.

    A message that was dropped because the membership changed does not count.
    """
    by = state.table.begun.get(life) if state.table is not None else None
    return by == state.member or FenceBegun(life, state.member) in state.in_flight


def begun_elsewhere(state: State, life: Life) -> bool:
    """Whether another daemon is already fencing this boot."""
    by = state.table.begun.get(life, NOBODY) if state.table is not None else NOBODY
    return by not in (NOBODY, state.member)


def busy_nodes(state: State, besides: Life | None = None) -> set[int]:
    """Return the nodes that some member is fencing, or that this one has fenced without having told the others yet."""
    here = {x.node for x, f in state.fences.items() if f.is_acting and x != besides}
    begun = state.table.begun if state.table is not None else {}
    return here | {x.node for x in begun if begun_elsewhere(state, x)}
