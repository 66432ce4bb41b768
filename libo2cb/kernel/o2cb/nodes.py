"""Creates and removes o2cb clusters and node entries in the kernel.

If daemons serve the cluster, the caller of o2cb_add_node or o2cb_remove_node must hold the node-entry lock exclusively
(libo2cb.kernel.locks). Both functions check for links, and only the lock keeps a link from being created between the
check and the change.
"""

import errno

from libo2cb.errors import KernelRefusal, Kind, NotThere, Pinned
from libo2cb.kernel.limits import check_cluster_name, check_identity
from libo2cb.kernel.o2cb.port import KernelPort, NodeEntry
from protocol.identity import NodeIdentity


def o2cb_create_cluster(kernel: KernelPort, cluster: str) -> None:
    """Create the cluster in the kernel.

    Raises:
        InvalidClusterName: the name cannot be used in a superblock or a MOUNT request.
        AlreadyThere: it exists.
        NoRoom: another cluster exists; the kernel holds only one.
        KernelRefusal: any other kernel error.
    """
    check_cluster_name(cluster)
    kernel.create_cluster(cluster)


def o2cb_remove_cluster(kernel: KernelPort, cluster: str) -> None:
    """Remove the cluster from the kernel. A missing cluster is not an error.

    Raises:
        NotEmpty: it still has nodes or regions.
        KernelRefusal: any other kernel error.
    """
    try:
        kernel.remove_cluster(cluster)
    except NotThere:
        return


def is_incomplete(standing: NodeEntry, *, local: bool = False) -> bool:
    """Return whether the creation of a node entry was interrupted.

    Args:
        standing: the entry.
        local: whether it should be the local node's entry, which is complete only once the kernel listens for it.
    """
    return not standing.complete or (local and not standing.local)


def o2cb_add_node(kernel: KernelPort, cluster: str, identity: NodeIdentity, local: bool = False) -> None:
    """Create a node entry, completely or not at all.

    Runs mkdir, writes ipv4_port, ipv4_address, num and local in this order, and verifies them. Any failure is rolled
    back with rmdir. An incomplete entry of the same name is removed first.

    Raises:
        InvalidNodeNum, ConfigurationError: the node tree cannot hold this node.
        AlreadyThere: a complete node has this name, or another node has its number or its address.
        Pinned: the incomplete entry cannot be removed, or another node is the local one.
        KernelRefusal: any other kernel error; EIO if the values read back differ from those written.
    """
    check_identity(identity)
    if any(s.name == identity.name and is_incomplete(s, local=local) for s in kernel.nodes(cluster)):
        o2cb_remove_node(kernel, cluster, identity.name)
    kernel.make_node(cluster, identity.name)
    try:
        _fill(kernel, cluster, identity, local)
    except KernelRefusal as refusal:
        try:
            kernel.remove_node(cluster, identity.name)
        except KernelRefusal as also:
            refusal.add_note(f"and it could not be removed again, so it remains incomplete: {also.sentence()}")
        raise


def _fill(kernel: KernelPort, cluster: str, identity: NodeIdentity, local: bool) -> None:
    for attribute, value in (
        ("ipv4_port", str(identity.port)),
        ("ipv4_address", identity.address),
        ("num", str(identity.number)),
        ("local", str(int(local))),
    ):
        kernel.set_node(cluster, identity.name, attribute, value)
    wanted = NodeEntry(identity.name, identity.number, identity.address, identity.port, local)
    standing = next((s for s in kernel.nodes(cluster) if s.name == identity.name), None)
    if standing != wanted:
        reads = f"{standing.identity}, local {int(standing.local)}" if standing else "nothing"
        raise KernelRefusal(
            "read",
            f"{cluster}/node/{identity.name}",
            errno.EIO,
            kind=Kind.NODE,
            why=f"it was written as {identity}, local {int(local)}, but reads back as {reads}",
            do="check whether another program is changing the node tree",
        )


def o2cb_remove_node(kernel: KernelPort, cluster: str, name: str, *, unlinked: bool = False) -> None:
    """Remove a node entry. A missing entry is not an error.

    A node that a region links is never removed, even if the kernel would allow it.

    Args:
        unlinked: the caller found no links, and has held the node-entry lock since it checked. This saves listing
            one directory per region, of which there may be a thousand.

    Raises:
        Pinned: a region links it, or something else in the kernel references it.
        KernelRefusal: any other kernel error.
    """
    try:
        if regions := () if unlinked else kernel.linked(cluster, name):
            raise Pinned(
                "rmdir",
                f"{cluster}/node/{name}",
                errno.EBUSY,
                kind=Kind.NODE,
                why=f"filesystem{'s' if len(regions) > 1 else ''} {', '.join(regions)} still "
                f"link{'' if len(regions) > 1 else 's'} it",
            )
        kernel.remove_node(cluster, name)
    except NotThere:
        return
