"""The disks that this node reaches over a storage network, and whether they have a path. All of it is in sysfs."""

from pathlib import Path
from typing import Final

from libo2cb.fence import shared_disk
from libo2cb.fence.scsi import iscsi_wait, multipath, nvme
from libo2cb.kernel.disks import block

_DOWN: Final = frozenset({"blocked", "created-blocked", "offline", "transport-offline", "cancel", "deleted"})
"""The states of a SCSI device to which the kernel sends no command."""


def is_on_array(disk: Path) -> bool:
    """Whether a whole disk is reached by multipath, iSCSI, Fibre Channel or an NVMe fabric."""
    return bool(
        block.is_multipath(disk) or iscsi_wait.session_of(disk) or fibre_channel_port(disk) or _controllers(disk)
    )


def waiting_disks(device: Path) -> list[Path]:
    """The disks on an array under a device. Empty for a mirror or DRBD, which goes on without a disk that is away."""
    disks = list(filter(is_on_array, multipath.units(device)))
    return [] if disks and shared_disk.divergence(device) else disks


def fibre_channel_port(path: Path) -> Path | None:
    """The directory of the remote port that a path leads to; None for another transport."""
    return next(filter(Path.is_dir, (parent / "fc_remote_ports" / parent.name for parent in path.parents)), None)


def paths(disk: Path) -> list[Path]:
    """The paths of a whole disk that still exist, whether or not they work."""
    return list(filter(Path.exists, block.below(disk) if block.is_multipath(disk) else [disk]))


def has_path(disk: Path) -> bool:
    """Whether the kernel sends commands to a whole disk. That says nothing about how fast the array answers."""
    return any(map(_is_usable, paths(disk)))


def _is_usable(path: Path) -> bool:
    if path.name.startswith("nvme"):
        return any(block.attribute(controller, "state") == "live" for controller in _controllers(path))
    return block.attribute(path, "device/state") not in _DOWN


def _controllers(disk: Path) -> list[Path]:
    return nvme.controllers_of(disk) if disk.name.startswith("nvme") else []
