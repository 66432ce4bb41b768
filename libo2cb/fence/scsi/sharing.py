"""Checks whether all nodes have the same fence disks. Pure.

If /dev/sdb is a local disk on each node, each reserves its own, everything looks well, and no fence can ever succeed.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from libo2cb.fence.scsi.rules import Cluster, Reading

SAME_DISKS: Final = (
    "give all nodes the same shared disks: ocfs2_ctl fence setup scsi DEVICE, or nvme. Without a shared disk, as on"
    " DRBD, use a power device"
)


def differences(cluster: Cluster, present: Collection[int]) -> Iterator[str]:
    """A sentence for each node that has announced other disks than ours.

    Args:
        present: the nodes whose running daemon has made its announcement.
    """
    ours = next((node.disks for node in cluster.nodes if node.number == cluster.local), frozenset())
    for node in cluster.nodes:
        if node.number in present and ours and node.disks and node.disks != ours:
            here, there = (" and ".join(sorted(disks)) for disks in (ours, node.disks))
            yield f"the fence disks differ, so a fence can fail: this node has {here}, and {node.name} has {there}"


def missing_keys(readings: Sequence[Reading], cluster: Cluster, present: Collection[int]) -> Iterator[str]:
    """A sentence for each node that says it is registered, but whose key is not on our disk.

    This also tells disks apart that have the same identifier or none. It is true for a moment when a node has not yet
    noticed that its key is gone, so it counts only if it lasts.
    """
    for node in cluster.nodes:
        if node.number != cluster.local and node.number in present and not node.registering:
            for disk in (each.disk for each in readings if not each.error and node.key not in each.keys):
                yield f"{node.name} has registered its key, but {disk} does not list it: that is another disk there"
