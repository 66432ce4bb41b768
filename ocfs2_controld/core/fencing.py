"""What decides whether and when this node may fence, apart from the fences themselves."""

from enum import Enum, auto
from typing import Final

from ocfs2_controld.core.events import FencingReadiness
from protocol.frozen import EMPTY, FrozenMap, frozen

FENCING_MINOR: Final = 3
"""The first minor version of the group protocol with CanFence, stale storage fences and the hold during a restart."""


class HoldCause(Enum):
    """Why an absent node is expected back."""

    PEER_RESTART = auto()  # its corosync was stopped
    OWN_RESTART = auto()  # ours was restarted, and is alone at first
    QUORUM_REGAINED = auto()  # it was lost together with quorum, and other nodes have just returned


@frozen
class Hold:
    """The time before which a node is not fenced automatically, and the reason."""

    until: float
    cause: HoldCause


@frozen
class FencingState:
    """This node's view of fencing.

    Attributes:
        holds: by nodeid.
        self_fenced: how this node knows that it is fenced; empty while it does not.
        unready: the reports of fence methods that are not ready, by method.
        blocked_since: since when one of these two keeps the node from joining mount groups.
        keyless: nodes whose reservation key was gone at the last read, while ours was there. None without reservations.
        disks_tested: the start of the last join for which the disks' connections were tested. None if nobody tests.
        unable: members of the current change that have sent CanFence(False).
        older_peers: nodes whose last Statement came from a version that fences a node while its corosync restarts.
        forced_quorum: this minority gained quorum without a membership change, so an operator must have forced it.
    """

    holds: FrozenMap[int, Hold] = EMPTY
    self_fenced: str = ""
    unready: FrozenMap[str, FencingReadiness] = EMPTY
    blocked_since: float = 0.0
    keyless: frozenset[int] | None = None
    disks_tested: float | None = None
    unable: frozenset[int] = frozenset()
    older_peers: frozenset[int] = frozenset()
    forced_quorum: bool = False

    @property
    def join_obstacle(self) -> FencingReadiness | None:
        """What keeps this node from joining a mount group."""
        if self.self_fenced:
            do = "reboot this node, and leave the others running"
            return FencingReadiness("", f"this node is fenced: {self.self_fenced}", do)
        # One that forbids fencing too comes first.
        return min(self.unready.values(), key=lambda report: (report.may_fence, report.method), default=None)

    def awaits_disk_test(self, since: float) -> bool:
        """Whether a join that began at this time still waits for the test of the connections to the shared disks."""
        return self.disks_tested is not None and self.disks_tested < since

    @property
    def fence_obstacle(self) -> FencingReadiness | None:
        """What keeps this node from fencing another."""
        obstacle = self.join_obstacle
        return None if obstacle is None or obstacle.may_fence else obstacle
