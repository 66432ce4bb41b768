"""Decides when a disk may be taken out of the fence disks, and when its reservation may be released. Pure."""

from collections.abc import Collection

from libo2cb.fence.scsi.rules import Cluster, Registration
from protocol.frozen import replace


def why_not_drop(cluster: Cluster, kept: Collection[str]) -> str:
    """Why a fenced node could still write to a volume if only these disks were left; empty if it could not.

    Args:
        kept: the paths and the identifiers of the disks that stay.
    """
    for node in (node for node in cluster.nodes if node.undeclared and node.member):
        return f"ocfs2_controld does not run on {node.name}, which may use the disk: start it there"
    # A node whose daemon is restarting can mount nothing, so its last announcement holds.
    for node in (node for node in cluster.nodes if node.mounted):
        if node.in_use is None:
            return f"{node.name} has a volume in use, and has not said on which disks: update it, or unmount there"
        if used := sorted(node.in_use.difference(kept)):
            return f"{node.name} uses {used[0]}: unmount its volumes there, and stop its volume group if it has one"
    return ""


def still_needed_by(cluster: Cluster, names: Collection[str]) -> list[str]:
    """The nodes that may still have this fence disk. One whose key went would take itself for fenced."""
    heard = (node for node in cluster.nodes if cluster.quorate and node.member and node.announced)
    without = {node.number for node in heard if (node.disks | node.devices).isdisjoint(names)}
    return [node.name for node in cluster.nodes if node.number not in without]


def forget_dropped(own: Registration, configured: Collection[str]) -> Registration:
    """Return the registration without the disks that are no longer configured.

    If one came back without our key, that would otherwise look like a fence.
    """
    if not (disks := own.disks.intersection(configured)):
        return own
    return replace(own, disks=disks, lost=own.lost & disks, blank=own.blank & disks)
