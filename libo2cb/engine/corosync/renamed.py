"""Decides which cluster to serve if corosync returns with another cluster_name while lockspaces exist. Pure.

corosync ignores a new name at a reload, and does not compare names when it forms a ring. So the change surfaces at
some later restart, such as that of an update, and the members are still the same machines. The kernel cannot take the
new name under a lockspace, so both daemons keep the kernel's, and their successors do the same.
"""

from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_address

from libo2cb.engine.corosync.nodelist import Configuration
from libo2cb.errors import O2cbError
from libo2cb.kernel.dlm.port import ClusterInUse, DlmNode
from libo2cb.wording import shown


def name_to_keep(found: Configuration, local: int, in_use: ClusterInUse | None) -> str:
    """Return the kernel's name if it has to stand in for corosync's, and otherwise an empty string.

    `in_use` is the cluster of the kernel's lockspaces if its name is not corosync's, and otherwise None.

    Raises:
        O2cbError: the nodes differ too. The quorum of another cluster says nothing about this one's volumes.
    """
    if in_use is None:
        return ""
    witnesses = [node for node in in_use.nodes if not node.local] or in_use.nodes
    has_same_id = any(node.local and node.number == local for node in in_use.nodes)
    if has_same_id and any(_is_listed(node, found) for node in witnesses):
        return in_use.name
    raise O2cbError(
        "corosync",
        says=f'now runs cluster "{shown(found.cluster)}", which has other nodes',
        why=f'the volumes in use here belong to cluster "{shown(in_use.name)}"',
        do="restore the previous corosync.conf and restart corosync, or reset this node to join the other cluster",
    )


def with_name(found: Configuration, kept: str) -> Configuration:
    """Apply the result of `name_to_keep`, with a warning for status and the log."""
    if not kept:
        return found
    note = (
        f'cluster_name in corosync.conf is now "{shown(found.cluster)}", but this node\'s volumes were mounted in'
        f' cluster "{shown(kept)}", and will not mount after a reboot: restore the name on all nodes, and restart'
        " corosync on one node at a time"
    )
    return replace(found, cluster=kept, notes=(*found.notes, note))


def _is_listed(entry: DlmNode, found: Configuration) -> bool:
    listed = (it for node in found.nodes if node.number == entry.number for it in (node.address, node.ring_address))
    for address in listed:
        with suppress(ValueError):  # empty, or a host name that does not resolve
            if ip_address(address) in map(ip_address, entry.addresses):
                return True
    return False
