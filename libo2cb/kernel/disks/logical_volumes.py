"""The active logical volumes of volume groups, as the kernel has them. Nothing here runs LVM, or touches a disk."""

from collections.abc import Collection, Iterable, Iterator
from pathlib import Path

from libo2cb.kernel.disks import block, identifiers


def started_groups(lockspaces: Iterable[str]) -> list[str]:
    """Return the volume groups for which lvmlockd has made one of these lockspaces."""
    return [name.removeprefix("lvm_") for name in lockspaces if name.startswith("lvm_")]


def uppermost(groups: Collection[str], devices: Path) -> list[Path]:
    """Return the logical volumes of these groups, each replaced by whatever has been built on it.

    A device is open for as long as another lies on it. So only the uppermost one tells whether anybody uses it.

    Args:
        devices: a directory of sysfs that has a link to each block device.
    """
    found: set[Path] = set()
    for device in devices.glob("*") if groups else ():
        if block.volume_group(device) in groups:
            found.update(_tops(device.resolve()))
    return sorted(found)


def _tops(device: Path) -> Iterator[Path]:
    holders = list(device.glob("holders/*"))
    if not holders:
        yield device
    for holder in holders:
        yield from _tops(holder.resolve())


def may_be_written(device: Path) -> bool:
    """Whether a device is open, and is not read-only. Only the device mapper counts opens, so any other one is open."""
    if block.attribute(device, "ro") == "1":
        return False
    try:
        return not (device / "dm").exists() or identifiers.open_count(device) > 0
    except OSError:
        return device.exists()
