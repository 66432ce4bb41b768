"""Decides from the configuration alone whether the reservations protect a volume that is about to be mounted."""

from libo2cb.config import Fencing
from libo2cb.config.fencing import ALL_NODES
from libo2cb.fence.scsi import nvme, topology
from libo2cb.fence.scsi.disk import named_disks
from libo2cb.kernel.disks import block


def refusal(fencing: Fencing, device: str) -> str:
    """Why a shared volume must not be mounted from this device; empty if it may be."""
    volume = block.in_sysfs(device)
    lists = [named_disks(dict(each.options)) for each in fencing.device if topology.names_reservations(each)]
    relied_on = any(topology.relied_on(fencing, node) for node in (ALL_NODES, *fencing.named_nodes))
    # A table without devices stands for the shared volume groups. The daemon knows their disks, and reports.
    if volume is None or not relied_on or not all(lists):
        return ""
    if not (outside := " ".join(block.uncovered(volume, (path for each in lists for path in each)))):
        return ""
    kind = "nvme" if nvme.is_namespace(device) else "scsi"
    return (
        f"the reservations do not cover {outside}, so a fenced node could still write to {device}; "
        f"run on every node: ocfs2_ctl fence setup {kind} {outside}"
    )
