"""The conditions under which a mount group may START, as far as they concern the cluster (invariant 6). Pure.

group/phases.py acts on those that are not met, and status/reasons.py puts them into words.
"""

from collections.abc import Iterator
from enum import Enum, auto

from ocfs2_controld.core.state import State
from ocfs2_controld.core.votes import excused_by
from protocol.group import Group, Phase


class StartObstacle(Enum):
    """A condition of a START that is not met. `start_obstacles` has the reason for each."""

    OTHER_RING = auto()
    NO_QUORUM = auto()
    MAYBE_FENCED = auto()
    DAEMON_DOWN = auto()
    NOT_STOPPED = auto()
    NOT_FENCED = auto()


def start_obstacles(state: State, g: Group) -> Iterator[StartObstacle]:
    """Yield all that keeps this group from starting."""
    if not may_run(state, g) or state.table is None:
        if state.table is None or state.channel.ring is None or state.engine.ring != state.channel.ring:
            yield StartObstacle.OTHER_RING  # what we know of quorum or of the members belongs to another membership
        if not (state.engine.up and state.engine.quorate):
            yield StartObstacle.NO_QUORUM  # another partition may be running the group
    if (awaited := state.fencing.self_check.awaited) and any(x.node in awaited for x in g.members):
        yield StartObstacle.MAYBE_FENCED  # a member may have been fenced and recovered, and has yet to ask its devices
    if g.phase is Phase.START:
        return  # a join or a leave: nobody has failed, and all members have answered the STOP
    if g.away:
        yield StartObstacle.DAEMON_DOWN  # that member's kernel may still be running the group
    if g.unstopped or g.phase is Phase.STOP:
        yield StartObstacle.NOT_STOPPED  # a member that was running has not sent Stopped
    if state.table is not None and not set(g.lost) <= set(state.table.fenced):
        yield StartObstacle.NOT_FENCED  # a failed node writes until it is fenced


def may_run(state: State, g: Group) -> bool:
    """Whether this group has the quorum that it needs to run or START.

    Normally the current ring must have quorum. With dlm it is also enough that only the votes of cleanly stopped nodes
    are missing, if the group has no lost member and no joiner. group/quorum.py explains why.
    """
    if state.has_quorum:
        return True
    return state.rings_agree and not g.lost and g.joiner is None and bool(excused_by(state))
