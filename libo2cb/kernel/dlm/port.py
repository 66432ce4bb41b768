"""The interfaces through which o2cb_controld and ocfs2_controld control fs/dlm.

A *node* is an entry with the addresses that the kernel connects to. OCFS2, LVM and GFS2 create one *lockspace* per
volume or volume group. Each participating node has a *member entry* in it, called a link in the code, which pins the
node entry.

    /sys/kernel/config/dlm/cluster/             the cluster's name and transport        o2cb_controld
    .../cluster/comms/N/                        node N and its addresses                o2cb_controld
    .../cluster/spaces/LOCKSPACE/nodes/N/       the member entry of node N              ocfs2_controld
    /sys/kernel/dlm/LOCKSPACE/                  the running lockspace                   ocfs2_controld
    /sys/fs/ocfs2/cluster_stack                 the active cluster stack                o2cb_controld

fs/dlm trusts its daemon: it silently obeys commands that corrupt a volume or crash the machine. Those that one node can
detect are refused here, as each method documents, with a KernelRefusal (libo2cb.errors) that gives an errno and the
reason.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from enum import Enum
from typing import Protocol


@dataclass(frozen=True, slots=True, order=True)
class DlmNode:
    """A node entry in the kernel.

    Attributes:
        number: the name of its directory.
        addresses: where the kernel connects to; empty if the entry's creation was interrupted.
        local: whether it is this node.
    """

    number: int
    addresses: tuple[str, ...]
    local: bool

    @property
    def complete(self) -> bool:
        """Whether the kernel can reach it. A lockspace that starts with an incomplete node hangs."""
        return bool(self.addresses)


@dataclass(frozen=True, slots=True)
class ClusterInUse:
    """The name and the node entries of a DLM that has lockspaces."""

    name: str
    nodes: tuple[DlmNode, ...]


class Running(Enum):
    """The state of a lockspace on this node."""

    STOPPED = "stopped"
    STARTING = "starting"
    """START was issued, and not all members have finished recovery."""
    RUNNING = "running"
    ENDING = "ending"
    """Its last event was answered and the kernel is releasing it; nothing more may be written to it."""
    GONE = "gone"
    """The kernel has no such lockspace, but member entries remain."""


class Waits(Enum):
    """The kind of uevent that awaits an answer. The process that caused it is blocked and cannot be killed."""

    JOIN = "join"
    LEAVE = "leave"


@dataclass(frozen=True, slots=True, order=True)
class Lockspace:
    """A lockspace on this node.

    Attributes:
        name: for an OCFS2 volume, its UUID.
        id: its global id, which the kernels use among themselves; 0 until it is set.
        links: numbers of the nodes with a member entry, including this one.
        running: its state.
        waits: its pending event. A node has at most one at a time, across all lockspaces.
        held: it must never start again, because GFS2 would skip a journal (slots.py).
        gfs2: it belongs to GFS2.
    """

    name: str
    id: int
    links: tuple[int, ...]
    running: Running
    waits: Waits | None
    held: bool = False
    gfs2: bool = False


@dataclass(frozen=True, slots=True)
class Journals:
    """What a GFS2 volume on this node is doing with the nodes' journals.

    Attributes:
        recovering: its locks are blocked, or it is in its first mount. It may then replay a journal at any moment.
        replaying: it is replaying one.
        replayed_ago: the seconds that have certainly passed since its last replay; None if there was none.
    """

    recovering: bool = False
    replaying: bool = False
    replayed_ago: float | None = None


class Transport(Enum):
    """The DLM's network protocol; it must be the same on all nodes."""

    TCP = 0
    SCTP = 1


class DlmNodesPort(Protocol):
    """The operations that o2cb_controld needs."""

    def set_up(self, cluster: str, transport: Transport = Transport.TCP, port: int | None = None) -> None:
        """Create or adopt the cluster, and apply the settings that our lockspaces need.

        Refused with EBUSY if lockspaces exist that were created with another name, transport or port. Refused with
        ENOSPC if another program's cluster directory exists, since the kernel uses the one created last.

        Args:
            cluster: the cluster name, which each volume also stores.
            transport: the DLM's network protocol.
            port: the TCP or SCTP port; None leaves it unchanged.
        """

    def nodes(self) -> list[DlmNode]:
        """Return all node entries, complete or not, sorted by number."""

    def add_node(self, number: int, addresses: Sequence[str], *, local: bool = False) -> None:
        """Create a node entry, completely or not at all. An incomplete entry is replaced.

        Add the local node last, after /dev/dlm-monitor has been opened: from then on lockspaces can be created.

        Refused with EEXIST if the node exists, another node has its address, or another node is the local one.

        Args:
            number: 1 to 2^31-1.
            addresses: up to three, IPv4 or IPv6. TCP uses the first.
            local: whether it is this node.
        """

    def remove_node(self, number: int) -> None:
        """Remove a node entry. Where it was a member, the next START treats it as failed and replays its journal.

        A missing entry is not an error.

        Refused with EBUSY while it has a member entry (applications' calls would fail or hang forever), and for the
        local node while any lockspace exists (newer kernels crash).
        """

    def linked(self, number: int) -> list[str]:
        """Return the lockspaces that have a member entry for the node, and so pin it."""

    def stack(self) -> str:
        """Return the active cluster stack, "pcmk", "cman" or "o2cb"; only volumes with this stack can be mounted."""

    def set_stack(self, label: str) -> None:
        """Set the active cluster stack. EBUSY while a volume with another stack is mounted."""


class DlmLockspacesPort(Protocol):
    """The operations that ocfs2_controld needs. Calls may come from several threads."""

    def lockspaces(self) -> list[Lockspace]:
        """Return all lockspaces, sorted by name."""

    def waiting(self) -> tuple[str, Waits] | None:
        """Return the lockspace name and kind of the pending event. Does not read sysfs."""

    def leaves_cleanly(self, lockspace: str) -> bool:
        """Return whether the pending leave is known not to be a GFS2 withdraw."""

    def journals(self, lockspace: str) -> Journals | None:
        """Return the state of a GFS2 volume's journals; None, without any I/O, for any other lockspace."""

    def watch(self, changed: Callable[[str], None]) -> None:
        """Have the running loop call `changed` with a lockspace's name when it gets a pending event.

        Use lockspaces() to find events that were already pending. If kernel messages are lost, `changed` is called for
        every lockspace, and the caller should check each again.
        """

    def link(self, lockspace: str, number: int) -> None:
        """Add a member entry; the node is a member from the next START on.

        Refused with ENOENT if the node entry is missing or incomplete (the START would hang), and with EEXIST if the
        member entry exists.
        """

    def unlink(self, lockspace: str, number: int, *, recover: bool = False) -> None:
        """Remove a member entry; the node is no longer a member from the next START on. ENOENT if there is none.

        With `recover`, GFS2 replays the node's journal at that START although the node has not failed. This needs Linux
        6.18, and has no effect on other lockspaces.

        Refused with EBUSY while the lockspace is starting or running, because removal unpins the node entry.
        """

    def identify(self, lockspace: str) -> int:
        """Set the lockspace's global id. Call it before the first START.

        Refused with EEXIST if another lockspace has this id, since that one would receive its messages.

        Returns:
            The id.
        """

    def stop(self, lockspace: str) -> None:
        """STOP the lockspace. Returns once no more locks are granted.

        It can block indefinitely, so call it in a thread that can be abandoned.

        Refused with EBUSY once its leave has been answered: neither this call nor umount(2) would ever return.
        """

    def start(self, lockspace: str) -> None:
        """START the lockspace with its member entries. Blocks until the kernel has begun recovery, so use a thread.

        The caller must ensure that every surviving member has stopped first: one that starts alone corrupts the volume.

        Refused with EBUSY unless the lockspace is stopped. Refused with EINVAL if it has no id, if this node is not a
        member, or if a member is incomplete: the kernel would report success, but do nothing or hang. Refused with
        EUCLEAN if it is held.
        """

    def answer(self, lockspace: str, errno: int = 0) -> None:
        """Answer the pending event, exactly once: a second answer lets the next leave proceed without waiting for us.

        Refused with EALREADY if no event is pending. Refused with EBUSY for accepting a join that was never started,
        rejecting a join that is running, or answering a leave before the STOP.

        Args:
            lockspace: the lockspace of the event.
            errno: the error for mount(2), or 0 to accept the join. A leave cannot be rejected.
        """

    def to_keep(self) -> dict[str, int]:
        """Return, by name, the descriptors that a successor needs to miss no event. This object still owns them."""

    def hold_monitor(self, kept: int | None = None) -> int:
        """Open /dev/dlm-monitor, which tells the kernel that its daemon is alive, and hold it until close_monitor.

        When its last descriptor is closed, for whatever reason, the kernel stops every lockspace. A copy held
        elsewhere, such as in systemd's descriptor store, keeps them running.

        Args:
            kept: an inherited descriptor to hold instead of opening a new one.

        Returns:
            The descriptor. This object still owns it, but a copy may be passed on.
        """

    def close_monitor(self) -> None:
        """Close /dev/dlm-monitor permanently. The caller must have had every stored copy closed.

        Refused with EBUSY while a lockspace exists, since the kernel would stop it.
        """

    def close(self) -> None:
        """Stop watching; the monitor stays open."""
