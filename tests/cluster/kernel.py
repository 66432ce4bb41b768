"""The kernel of one node as an immutable value: its node entries, its links, and the flocks on the lock files.

It is pure and hashable, so that transcripts, simulation and exhaustive search can share it. Every call returns the next
kernel, or raises Refusal with the errno that real configfs returns. A flock belongs to an open file description,
modelled as file, mode and holder. The holder is the daemon or socket that has the descriptor.
"""

from dataclasses import dataclass, replace
from errno import EBUSY, EEXIST, EINVAL, ENOENT, ENOSPC, ENOTEMPTY
from errno import errorcode as names

from libo2cb.kernel.o2cb.port import NodeEntry
from protocol.identity import NodeIdentity

UNSET = "0.0.0.0"  # noqa: S104 (the kernel's "not set")


class Refusal(Exception):
    """The kernel refuses a call."""

    def __init__(self, errno: int) -> None:
        super().__init__(names[errno])
        self.errno = errno


@dataclass(frozen=True, slots=True, order=True)
class Flock:
    """One open file description with a lock.

    Attributes:
        file: "service", or the number of a node as text.
        exclusive: LOCK_EX, else LOCK_SH.
        holder: the owner of the descriptor.
    """

    file: str
    exclusive: bool
    holder: str


@dataclass(frozen=True, slots=True)
class KernelModel:
    """The kernel's state.

    Attributes:
        cluster: the one cluster, "" for none.
        nodes: its node directories, by name.
        regions: its heartbeat regions.
        links: (region, node name).
        pinned: names that are held by something other than links.
        flocks: all locks, sorted; one holder may have several of a kind.
    """

    cluster: str = ""
    nodes: tuple[NodeEntry, ...] = ()
    regions: frozenset[str] = frozenset()
    links: frozenset[tuple[str, str]] = frozenset()
    pinned: frozenset[str] = frozenset()
    flocks: tuple[Flock, ...] = ()

    @property
    def used(self) -> frozenset[str]:
        """The filesystems that need the local node."""
        return self.regions

    def create_cluster(self, cluster: str) -> "KernelModel":
        """Fails with EEXIST, or with ENOSPC if another cluster exists."""
        if self.cluster:
            raise Refusal(EEXIST if self.cluster == cluster else ENOSPC)
        return replace(self, cluster=cluster)

    def remove_cluster(self, cluster: str) -> "KernelModel":
        """Fails with ENOENT or ENOTEMPTY."""
        if self.cluster != cluster:
            raise Refusal(ENOENT)
        if self.nodes or self.regions:
            raise Refusal(ENOTEMPTY)
        return replace(self, cluster="")

    def node(self, name: str) -> NodeEntry | None:
        """The directory of this name."""
        return next((n for n in self.nodes if n.name == name), None)

    def linked(self, name: str) -> tuple[str, ...]:
        """Regions that link this directory."""
        return tuple(sorted(region for region, n in self.links if n == name))

    def make_bare_node(self, name: str) -> "KernelModel":
        """Only mkdir, as done by a daemon that is killed right after it."""
        if self.node(name):
            raise Refusal(EEXIST)
        return replace(self, nodes=tuple(sorted((*self.nodes, NodeEntry(name, 0, UNSET, 0, False)))))

    def complete_node(self, identity: NodeIdentity, local: bool) -> "KernelModel":
        """Set the attributes of a bare node. EEXIST: its number or ip:port is in use. EBUSY: another node is local."""
        node = self.node(identity.name)
        if node is None:
            raise Refusal(ENOENT)
        if node.number:
            raise Refusal(EBUSY)
        others = [n for n in self.nodes if n is not node]
        if any(n.number == identity.number or (n.address, n.port) == (identity.address, identity.port) for n in others):
            raise Refusal(EEXIST)
        if local and any(n.local for n in others):
            raise Refusal(EBUSY)
        full = NodeEntry(identity.name, identity.number, identity.address, identity.port, local)
        return replace(self, nodes=tuple(sorted((*others, full))))

    def make_node(self, identity: NodeIdentity, local: bool) -> "KernelModel":
        """Create the directory and set its attributes, or do neither."""
        return self.make_bare_node(identity.name).complete_node(identity, local)

    def remove_node(self, name: str) -> "KernelModel":
        """Fails with ENOENT, or with EBUSY if the node is pinned, or is local while a region exists."""
        node = self.node(name)
        if node is None:
            raise Refusal(ENOENT)
        if self.linked(name) or name in self.pinned or (node.local and self.regions):
            raise Refusal(EBUSY)
        return replace(self, nodes=tuple(n for n in self.nodes if n is not node))

    def create_region(self, region: str) -> "KernelModel":
        """Fails with EEXIST."""
        if region in self.regions:
            raise Refusal(EEXIST)
        return replace(self, regions=self.regions | {region})

    def remove_region(self, region: str) -> "KernelModel":
        """Fails with ENOENT, or with ENOTEMPTY while the region links a node."""
        if region not in self.regions:
            raise Refusal(ENOENT)
        if any(r == region for r, _ in self.links):
            raise Refusal(ENOTEMPTY)
        return replace(self, regions=self.regions - {region})

    def link(self, region: str, name: str) -> "KernelModel":
        """Fails with ENOENT if the region or node is missing, or with EEXIST."""
        if region not in self.regions or self.node(name) is None:
            raise Refusal(ENOENT)
        if (region, name) in self.links:
            raise Refusal(EEXIST)
        return replace(self, links=self.links | {(region, name)})

    def unlink(self, region: str, name: str) -> "KernelModel":
        """Fails with ENOENT."""
        if (region, name) not in self.links:
            raise Refusal(ENOENT)
        return replace(self, links=self.links - {(region, name)})

    def flock(self, file: str, exclusive: bool, holder: str) -> "KernelModel | None":
        """Open the file and lock it without waiting. Return None where the system call fails with EAGAIN."""
        if any(f.file == file and (exclusive or f.exclusive) for f in self.flocks):
            return None
        return replace(self, flocks=tuple(sorted((*self.flocks, Flock(file, exclusive, holder)))))

    def holds(self, file: str, exclusive: bool, holder: str) -> bool:
        """Whether this holder has such a descriptor."""
        return Flock(file, exclusive, holder) in self.flocks

    def close(self, file: str, exclusive: bool, holder: str) -> "KernelModel":
        """Close one descriptor. Fails with EINVAL if the holder has none."""
        gone = Flock(file, exclusive, holder)
        if gone not in self.flocks:
            raise Refusal(EINVAL)
        at = self.flocks.index(gone)
        return replace(self, flocks=self.flocks[:at] + self.flocks[at + 1 :])

    def hand_over(self, file: str, holder: str, to: str) -> "KernelModel":
        """Pass a shared descriptor to another holder: into a socket, or out of it."""
        without = self.close(file, False, holder)
        return replace(without, flocks=tuple(sorted((*without.flocks, Flock(file, False, to)))))

    def close_all(self, holder: str) -> "KernelModel":
        """Close all descriptors of a holder that has ended."""
        return replace(self, flocks=tuple(f for f in self.flocks if f.holder != holder))
