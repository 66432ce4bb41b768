"""The port to fs/dlm: what o2cb_controld and ocfs2_controld may ask of it.

A *node* is an entry that the kernel connects to. A *lockspace* is a group: OCFS2, LVM and GFS2 make one for each volume
or volume group, and every node that takes part is *linked* into it. A link pins its node.

    /sys/kernel/config/dlm/cluster/             the cluster's name and transport        o2cb_controld
    .../cluster/comms/N/                        node N, its addresses                   o2cb_controld
    .../cluster/spaces/LOCKSPACE/nodes/N/       the link of node N                      ocfs2_controld
    /sys/kernel/dlm/LOCKSPACE/                  the lockspace as it runs                ocfs2_controld
    /sys/fs/ocfs2/cluster_stack                 the label of the volumes that mount     o2cb_controld

fs/dlm trusts its daemon: it carries out orders that corrupt a volume, or take the machine down, without a word. Those
that can be seen from one node are refused here, with EBUSY or another errno and the reason; the calls name them.
Each refusal is a KernelRefusal (libo2cb.errors).
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Protocol


@dataclass(frozen=True, slots=True, order=True)
class DlmNode:
    """A node as the kernel has it.

    Attributes:
        number: the name of its directory.
        addresses: where the kernel connects to; none for an entry whose maker was stopped half-way.
        local: whether it is this node.
    """

    number: int
    addresses: tuple[str, ...]
    local: bool

    @property
    def complete(self) -> bool:
        """Whether the kernel can reach it. A lockspace that starts with an incomplete node hangs."""
        return bool(self.addresses)


class Running(Enum):
    """How far a lockspace is on this node."""

    STOPPED = "stopped"
    STARTING = "starting"
    """START was given; the members are not all through their recovery."""
    RUNNING = "running"
    ENDING = "ending"
    """Its last event was answered, and the kernel takes it down: nothing may be written to it any more."""
    GONE = "gone"
    """The kernel has no such lockspace; links were left."""


class Waits(Enum):
    """Whose event waits for an answer. Processes wait with it, and cannot be killed."""

    JOIN = "join"
    LEAVE = "leave"


@dataclass(frozen=True, slots=True, order=True)
class Lockspace:
    """A lockspace of this node.

    Attributes:
        name: of an OCFS2 volume its UUID.
        id: the number by which the nodes' kernels call it; 0 while it has none.
        links: numbers of the linked nodes, this one among them.
        running: how far it is.
        waits: the event that waits for an answer. On a node there is one at a time, over all lockspaces.
    """

    name: str
    id: int
    links: tuple[int, ...]
    running: Running
    waits: Waits | None


class Transport(Enum):
    """How the kernels talk; the same on all nodes."""

    TCP = 0
    SCTP = 1


class DlmNodesPort(Protocol):
    """What o2cb_controld may ask."""

    def set_up(self, cluster: str, transport: Transport = Transport.TCP, port: int | None = None) -> None:
        """Make the cluster, or adopt it, and see that lockspaces will be made as we drive them.

        Refused: EBUSY, lockspaces stand that were made for another name, transport or port; ENOSPC, a cluster
        directory of somebody else stands, and the kernel obeys the one that was made last.

        Args:
            cluster: its name, which each volume carries.
            transport: how the kernels talk.
            port: of TCP or SCTP; None: as it is.
        """

    def nodes(self) -> list[DlmNode]:
        """All nodes, complete or not, by number."""

    def add_node(self, number: int, addresses: Sequence[str], *, local: bool = False) -> None:
        """Make a node, complete or not at all; an incomplete one is replaced.

        Add this node last: from then on lockspaces can be made. /dev/dlm-monitor is open by then.

        Refused: EEXIST, the node stands, its address is another node's, or another node is the local one.

        Args:
            number: 1 to 2^31-1.
            addresses: up to three, IPv4 or IPv6. TCP uses the first.
            local: whether it is this node.
        """

    def remove_node(self, number: int) -> None:
        """Remove a node: where it was a member, the next START takes it for failed, and replays its journal.

        One that is not there is removed already.

        Refused: EBUSY while a lockspace links it (calls of applications would fail, or hang for good), and for this
        node while any lockspace stands (newer kernels crash).
        """

    def linked(self, number: int) -> list[str]:
        """The lockspaces that link a node: what pins it."""

    def stack(self) -> str:
        """The label of the volumes that can be mounted: "pcmk", "cman" or "o2cb"."""

    def set_stack(self, label: str) -> None:
        """Let volumes with this label be mounted. EBUSY while one with another label is."""


class DlmLockspacesPort(Protocol):
    """What ocfs2_controld may ask. Calls may come from several threads."""

    def lockspaces(self) -> list[Lockspace]:
        """All lockspaces, by name."""

    def waiting(self) -> tuple[str, Waits] | None:
        """The event that waits for an answer, with its lockspace's name. Reads nothing of sysfs."""

    def leaves_cleanly(self, lockspace: str) -> bool:
        """Whether the leave that waits is known not to be a withdraw of GFS2."""

    def watch(self, changed: Callable[[str], None]) -> None:
        """Have the running loop call `changed` with a lockspace's name when an event of it begins to wait.

        Events that waited before are found by lockspaces(). After a loss of messages it is called for every lockspace:
        look at them again.
        """

    def link(self, lockspace: str, number: int) -> None:
        """Link a node: a member from the next START on.

        Refused: ENOENT without the complete node (the START would hang); EEXIST, it is linked.
        """

    def unlink(self, lockspace: str, number: int, *, recover: bool = False) -> None:
        """Remove a link: no member from the next START on. ENOENT, there is none.

        With `recover`, GFS2 replays the node's journal at that START although the node has not failed. This needs
        Linux 6.18, and has no effect on other lockspaces.

        Refused: EBUSY while the lockspace is not stopped, for with the link goes what pins the node.
        """

    def identify(self, lockspace: str) -> int:
        """Give the lockspace the id that it has on every node. Before its first START.

        Refused: EEXIST, another lockspace has this id, and would get its messages.

        Returns:
            The id.
        """

    def stop(self, lockspace: str) -> None:
        """STOP: returns when no lock is granted any more. May wait without limit: for a thread that may be lost.

        Refused: EBUSY once its leave was answered, for then this call never returns, nor does umount(2).
        """

    def start(self, lockspace: str) -> None:
        """START with the linked nodes. Returns when the kernel has begun; for a thread.

        Every surviving member must have stopped before: one that starts alone corrupts the volume. This is for the
        caller to know.

        Refused: EBUSY unless it is stopped; EINVAL without an id, or unless this node and only complete nodes are
        linked, for then the kernel starts nothing, or hangs, and says that all is well.
        """

    def answer(self, lockspace: str, errno: int = 0) -> None:
        """Answer the event that waits. Exactly once: a second answer lets the next leave pass unasked.

        Args:
            lockspace: whose event.
            errno: what mount(2) shall fail with; 0: joined. Of a leave there is no refusal.

        Refused: EALREADY, nothing waits; EBUSY, a join is let in that was never started, or refused that runs, or a
        leave is answered that was not stopped.
        """

    def to_keep(self) -> dict[str, int]:
        """Descriptors, by name, with which a successor misses no event. They stay ours."""

    def hold_monitor(self, kept: int | None = None) -> int:
        """Tell the kernel that its daemon lives: open /dev/dlm-monitor, and hold it until close_monitor.

        When the last descriptor of it is closed, by whatever death, the kernel stops every lockspace. One that is kept
        elsewhere, such as in the store of systemd, keeps them running.

        Args:
            kept: a descriptor that was kept for us, to hold in place of a new one.

        Returns:
            The descriptor; it stays ours, and a copy of it may be given away.
        """

    def close_monitor(self) -> None:
        """Close it for good. The caller has had every kept copy closed.

        Refused: EBUSY while a lockspace stands, which would be stopped.
        """

    def close(self) -> None:
        """Stop watching; the monitor stays open."""
