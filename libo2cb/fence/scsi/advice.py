"""What can be said about reservations from the configuration alone, for the check and for a mount."""

from collections.abc import Iterator

from libo2cb.check.line import CheckLine, note
from libo2cb.config import Fencing
from libo2cb.config.fencing import ALL_NODES
from libo2cb.fence.scsi import topology
from libo2cb.fence.scsi.disk import named_disks


def check(fencing: Fencing) -> Iterator[CheckLine]:
    """Warn of keys and disk names that can change."""
    tables = [(each.agent, dict(each.options)) for each in fencing.device if topology.names_reservations(each)]
    if any("fence_scsi" in agent and "key" not in it and it.get("key_value") != "hash" for agent, it in tables):
        what = "fence_scsi takes its keys from positions in the nodelist, which shift when a node is removed"
        do = (
            'update all nodes; add key_value = "hash" to the options in controld.toml on all of them; then reboot one'
            " at a time. A node keeps its old key until then, and tells the others which key it has"
        )
        yield note("fencing", what, do)
    if names := sorted({path for _, options in tables for path in named_disks(options) if path.startswith("/dev/sd")}):
        what = f"{' '.join(names)} may be a different disk after a reboot, or on another node"
        yield note("fencing", what, "name the disks by their links in /dev/disk/by-id")


def refusal(fencing: Fencing, device: str) -> str:
    """Why a shared volume must not be mounted from this device; empty if it may be."""
    volume = topology.in_sysfs(device)
    lists = [named_disks(dict(each.options)) for each in fencing.device if topology.names_reservations(each)]
    relied_on = any(topology.relied_on(fencing, node) for node in (ALL_NODES, *fencing.named_nodes))
    # A table without devices stands for the shared volume groups. The daemon knows their disks, and reports.
    if volume is None or not relied_on or not all(lists):
        return ""
    if not (outside := " ".join(topology.uncovered(volume, (path for each in lists for path in each)))):
        return ""
    return (
        f"the SCSI reservations do not cover {outside}, so a fenced node could still write to {device}; "
        f"run on every node: ocfs2_ctl fence setup scsi {outside}"
    )
