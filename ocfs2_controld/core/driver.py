"""The interface between the controller and a kernel driver. No code outside drivers/ asks which one is in use.

drivers/dlm/driver.py and drivers/links/driver.py implement it. A driver is pure and has no state of its own: what it
remembers is in `State.driver_state` and `Local.driver_state`, which nobody else reads.
"""

# ruff: noqa: ARG002, B027 (a default may do nothing, and ignores arguments that the other driver uses)

from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import TYPE_CHECKING, ClassVar

from libo2cb.kernel.limits import DLM_LIMITS, O2CB_LIMITS, NodeLimits
from libo2cb.status.reason import Reason
from ocfs2_controld.core.events import Event, KernelFound, MountsRead
from ocfs2_controld.core.filesystem import NO_DETAILS, Details, MountEvent, RefusedJoin, Service
from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.group import Group, GroupTable, HaveLock, Leave, Withdraw
from protocol.identity import Life

if TYPE_CHECKING:
    from ocfs2_controld.core.state import State
    from ocfs2_controld.core.step import Step


@frozen
class Rules:
    """The differences between drivers that shared code acts on. The handshake ensures that all nodes have the same.

    Attributes:
        stop_freezes: the kernel itself has a running and a stopped state, which outlive the daemon.
        replays_fenced: a fenced member stays lost even if it reappears, because its journal must be replayed.
        keeps_unseen_members: an unseen node that returns keeps its mount, even beside daemons before protocol 1.2.
        locks_per_boot: a node-entry lock is valid for one boot of the node, not for as long as it keeps its address.
        members_know_writers: no node can write unless each member's kernel has admitted it, or that member is fenced.
        always_acknowledges: joins are acknowledged (group/echo.py) even beside daemons older than protocol 1.3.
        extended_nodes: nodes may have ids above 254, IPv6 addresses and a dlm_addr (group/compatibility.py).
    """

    stop_freezes: bool = False
    replays_fenced: bool = False
    keeps_unseen_members: bool = False
    locks_per_boot: bool = False
    members_know_writers: bool = False
    always_acknowledges: bool = False
    extended_nodes: bool = False

    @property
    def limits(self) -> NodeLimits:
        """The node ids and addresses that the kernel accepts."""
        return DLM_LIMITS if self.extended_nodes else O2CB_LIMITS


@frozen
class Condition:
    """One condition of a START.

    Attributes:
        name: ring, quorum, fencing, stopped, forgotten, locks or kernel.
        reason: why it does not hold; None if it does.
    """

    name: str
    reason: Reason | None = None


@frozen
class PendingMount:
    """A MOUNT that is waiting before its join has begun: its label, arrival time and deadline."""

    fs: str
    label: str
    since: float
    deadline: float


class Driver(ABC):
    """What the controller asks of a driver."""

    rules: ClassVar[Rules]

    # Events.

    def begin(self, state: "State") -> None:
        """Complete the state of a daemon that has just started."""

    @abstractmethod
    def adopt(self, s: "Step", found: KernelFound) -> None:
        """Take over what an earlier run left in the kernel, and remove nothing that is in use (invariant 5)."""

    @abstractmethod
    def handle(self, s: "Step", event: Event) -> bool:
        """Handle a kernel event, or another driver-specific one. Return False if the driver does not handle it."""

    @abstractmethod
    def mount_event(self, s: "Step", event: MountEvent, fs: str, details: Details = NO_DETAILS) -> None:
        """Handle a client's request, or the outcome of this node's join or leave."""

    @abstractmethod
    def mount_points_changed(self, s: "Step", fs: str, before: tuple[str, ...], table: MountsRead) -> None:
        """Handle a change of a filesystem's mount points in the mount table."""

    @abstractmethod
    def give_up_join_by(self, s: "Step", fs: str, deadline: float) -> None:
        """Bring the timeout of this node's join forward, if it is later than this."""

    def engine_connected(self, s: "Step") -> None:
        """The membership layer has connected, and has reported the cluster's name."""

    def ordering_reset(self, s: "Step") -> None:
        """The connection to o2cb_controld was made or lost, so no earlier request will be answered."""

    def table_replaced(self, s: "Step", old: GroupTable) -> None:
        """A membership change is complete, and its table has taken the place of this one."""

    # The end of each step, in this order.

    def before_groups(self, s: "Step") -> None:
        """Called before the changed groups are settled."""

    def after_locks(self, s: "Step") -> None:
        """Called each time node-entry locks have been requested or released for those groups."""

    @abstractmethod
    def settle(self, s: "Step") -> None:
        """Called when groups and fences are settled."""

    def deadlines(self, state: "State") -> Iterable[float]:
        """The times at which the driver needs a Tick."""
        return ()

    # STOP and START.

    def stop(self, s: "Step", fs: str) -> None:
        """Stop a running group in the kernel."""

    def prepare(self, s: "Step", fs: str, g: Group) -> None:
        """Do what can be done for a START whose conditions may not be met yet."""

    def may_start(self, s: "Step", fs: str, g: Group) -> bool:
        """Whether to update the kernel's member entries for a START whose conditions are met."""
        return True

    def delays_join(self, s: "Step", fs: str, g: Group) -> bool:
        """Whether this node, which holds all locks for the group's joiner, must not say so yet."""
        return False

    def lock_answer(self, s: "Step", fs: str, g: Group, joiner: Life) -> HaveLock | None:
        """The message with which this node admits the group's joiner; None while it cannot."""
        return HaveLock(fs, joiner)

    def lock_answered(self, s: "Step", node: int, message: HaveLock) -> None:
        """Note that a node has admitted the group's joiner."""

    def link_blocked_by(self, state: "State", life: Life) -> str:
        """The filesystem that has to recover before this boot of a node may be locked or linked; empty if none."""
        return ""

    @abstractmethod
    def start(self, s: "Step", fs: str, g: Group) -> None:
        """Start a group whose members are all linked."""

    def untested_join(self, state: "State") -> tuple[str, float] | None:
        """The filesystem and the deadline of the join that waits for a PortTested."""
        return None

    def unread_backings(self, state: "State") -> frozenset[tuple[str, float]]:
        """The filesystem and the time of each request that waits for a BackingsRead."""
        return frozenset()

    # Leaves.

    def leave_message(self, state: "State", fs: str) -> Leave:
        """The message with which this node leaves a group."""
        return Leave(fs)

    def member_left(self, s: "Step", node: int, message: Leave | Withdraw) -> None:
        """Note that a node has left a group or withdrawn its join."""

    def needs_recovery(self, state: "State", fs: str, node: int) -> bool:
        """Whether the kernel has to be told to replay the journal of a node that is being unlinked."""
        return False

    # Status.

    def warnings(self, state: "State") -> Iterable[str]:
        """Warnings for the operator, one sentence each."""
        return ()

    def conditions(self, state: "State", fs: str) -> Iterable[Condition]:
        """The driver's own conditions of a START."""
        return ()

    def slow_call(self, state: "State") -> str:
        """Describe a pending call that the kernel may take minutes to complete; empty if there is none."""
        return ""

    def needs_o2cb(self, state: "State", fs: str) -> bool:
        """Whether a filesystem waits for o2cb_controld for another reason than a node-entry lock."""
        return False

    def services(self, state: "State", fs: str) -> FrozenMap[str, Service]:
        """The references to a filesystem, by service name, if the driver counts them."""
        return EMPTY

    def device_user(self, state: "State", fs: str) -> str:
        """What still uses the device of a filesystem in RELEASING; empty while that is not known."""
        return ""

    def mount_deadline(self, state: "State", fs: str) -> float | None:
        """When the client's MOUNT that waits for this node's join or leave times out; None without one."""
        return None

    def pending_mounts(self, state: "State") -> Iterable[PendingMount]:
        """The MOUNTs that wait for admission, oldest first."""
        return ()

    def refused_joins(self, state: "State") -> tuple[RefusedJoin, ...]:
        """The kernel's recently refused joins, oldest first."""
        return ()
