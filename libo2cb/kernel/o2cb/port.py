"""Interface to the kernel's cluster tree: clusters, nodes, heartbeat regions and links.

It mirrors configfs under /sys/kernel/config/cluster:

    CLUSTER/node/NAME/{num,ipv4_address,ipv4_port,local}
    CLUSTER/heartbeat/REGION/NAME -> CLUSTER/node/NAME

All calls are synchronous and short. On failure they raise KernelRefusal (libo2cb.errors) with the kernel's errno.
"""

from dataclasses import dataclass
from typing import Protocol

from protocol.identity import NodeIdentity


@dataclass(frozen=True, slots=True, order=True)
class NodeEntry:
    """A node directory as the kernel shows it.

    Attributes:
        number: attribute num; 0 while not set.
        address: attribute ipv4_address; 0.0.0.0 while not set.
        port: attribute ipv4_port; 0 while not set.
    """

    name: str
    number: int
    address: str
    port: int
    local: bool

    @property
    def complete(self) -> bool:
        """Whether number, address and port are all set."""
        return self.number != 0 and self.port != 0 and self.address != "0.0.0.0"  # noqa: S104 (the kernel's "not set")

    @property
    def identity(self) -> NodeIdentity:
        """The node's identity; meaningful only if the entry is complete."""
        return NodeIdentity(self.number, self.address, self.port, self.name)


class KernelPort(Protocol):
    """The daemons' operations on the kernel's cluster tree."""

    def boot_id(self) -> str:
        """Return the boot id, which identifies this boot of the node."""

    def clusters(self) -> list[str]:
        """Return the names of the clusters (at most one on a real kernel)."""

    def create_cluster(self, cluster: str) -> None:
        """Create the cluster. EEXIST if it exists; ENOSPC if another one does."""

    def remove_cluster(self, cluster: str) -> None:
        """Remove the cluster. ENOTEMPTY while it has nodes or regions."""

    def nodes(self, cluster: str) -> list[NodeEntry]:
        """Return all node entries of the cluster, complete or not, sorted by name."""

    def number(self, cluster: str, name: str) -> int:
        """Return a node entry's number, or 0 if it is not set. An entry with a number is complete."""

    def make_node(self, cluster: str, name: str) -> None:
        """Create an empty node directory. EEXIST; ENAMETOOLONG beyond 64 bytes."""

    def set_node(self, cluster: str, name: str, attribute: str, value: str) -> None:
        """Write one attribute; each can be set once (EBUSY after that)."""

    def remove_node(self, cluster: str, name: str) -> None:
        """Remove a node directory. EBUSY while a link or anything else references it; ENOENT if it is missing."""

    def regions(self, cluster: str) -> list[str]:
        """Return the names (UUIDs) of the heartbeat regions."""

    def create_region(self, cluster: str, region: str) -> None:
        """Create the region. EEXIST; ENAMETOOLONG beyond 32 bytes."""

    def remove_region(self, cluster: str, region: str) -> None:
        """Remove the region. ENOTEMPTY while it holds links."""

    def links(self, cluster: str, region: str) -> list[str]:
        """Return the names of the nodes that the region links."""

    def link(self, cluster: str, region: str, name: str) -> None:
        """Link the node into the region, marking it as alive there.

        EEXIST; ENOENT if the node is missing; EPERM if the kernel allows no heartbeat links.
        """

    def unlink(self, cluster: str, region: str, name: str) -> None:
        """Remove the link, marking the node as failed or departed in the region. ENOENT if it is not linked."""

    def linked(self, cluster: str, name: str) -> list[str]:
        """Return the regions that link the node, and so pin its entry."""

    def power_off(self, why: str) -> None:
        """Reset this node immediately (invariant 9). In the sandbox, power off the simulated node."""
