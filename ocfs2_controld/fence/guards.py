"""Decides whether this node may begin a fence. Pure.

coordinator.py asks before it announces a fence, and again before it calls the fence method. A fence that an operator
requests has its own conditions (requests.py), and so has the move to the next fencing level (calls.py).
"""

from enum import Enum, auto
from typing import Final

from ocfs2_controld.core.fence_conditions import FenceObstacle, fence_obstacles
from ocfs2_controld.core.state import State
from protocol.identity import Life


class Permission(Enum):
    """Whether this node may begin a fence."""

    YES = auto()
    LATER = auto()  # it is this node's fence, but its time has not come
    NO = auto()
    UNABLE = auto()  # this node may fence nobody, and has to take back what it has announced


_PERMISSIONS: Final = {
    None: Permission.YES,
    FenceObstacle.UNABLE: Permission.UNABLE,
    FenceObstacle.VOTES_LOWERED: Permission.UNABLE,
    FenceObstacle.NO_QUORUM: Permission.NO,
    FenceObstacle.OTHER_FENCER: Permission.NO,
    FenceObstacle.NAME_TAKEN: Permission.NO,
    FenceObstacle.JOINS_BLOCKED: Permission.NO,
    FenceObstacle.NOT_DUE: Permission.LATER,
    FenceObstacle.NODE_BUSY: Permission.LATER,
}


def may_begin(state: State, life: Life, now: float) -> Permission:
    """Whether this node may begin to fence a lost boot now, later, or not at all. The most serious obstacle decides."""
    return _PERMISSIONS[next(fence_obstacles(state, life, now), None)]
