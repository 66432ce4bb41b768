"""Heartbeat regions and links, which tell the kernel which nodes are alive in which filesystem.

A region represents a filesystem and is named by its 32-character UUID. A link in it marks a node as alive there, and
pins the node entry. Creating a link requires the node-entry lock (libo2cb.kernel.locks), which is granted only for a
complete node. Removing one needs no lock.
"""

from libo2cb.kernel.o2cb.port import KernelPort


def create_region(kernel: KernelPort, cluster: str, region: str) -> None:
    """Create a region.

    Raises:
        AlreadyThere: it exists.
        NameTooLong: its name has more than 32 bytes.
        NotThere: the cluster does not exist.
        KernelRefusal: any other kernel error.
    """
    kernel.create_region(cluster, region)


def remove_region(kernel: KernelPort, cluster: str, region: str) -> None:
    """Remove a region.

    Raises:
        NotThere: it does not exist. Unlike for a node, this is an error: something else has removed it.
        NotEmpty: it still has links.
        Pinned: a mounted filesystem depends on it.
        KernelRefusal: any other kernel error.
    """
    kernel.remove_region(cluster, region)


def node_up(kernel: KernelPort, cluster: str, region: str, name: str) -> None:
    """Mark the node as alive in the region. On return, the kernel's heartbeat callbacks have run.

    Raises:
        AlreadyThere: it is already linked.
        NotThere: the node or the region does not exist.
        NotAllowed: this kernel allows no heartbeat links; it lacks user-space heartbeat.
        KernelRefusal: any other kernel error.
    """
    kernel.link(cluster, region, name)


def node_down(kernel: KernelPort, cluster: str, region: str, name: str) -> None:
    """Mark the node as failed or departed in the region. On return, the kernel's heartbeat callbacks have run.

    Raises:
        NotThere: it is not linked.
        KernelRefusal: any other kernel error.
    """
    kernel.unlink(cluster, region, name)
