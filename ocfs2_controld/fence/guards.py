"""May this fence begin? The coordinator asks before it announces a fence, and again before it calls the method. Pure.

An operator's request has guards of its own (requests.py), and so has the next level of a running call (calls.py).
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
    """Whether this node may begin the fence of a boot that some group waits for. The first obstacle decides."""
    return _PERMISSIONS[next(fence_obstacles(state, life, now), None)]
