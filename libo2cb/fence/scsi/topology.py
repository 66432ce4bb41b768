"""Which disks lie under a volume, by sysfs and LVM. A reservation protects only the disks that it is made on."""

import os
import re
import stat
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import Fencing
from libo2cb.config.fencing import FenceDevice
from libo2cb.fence.runner import execute
from libo2cb.fence.secret_file import DeviceError

BY_NUMBER: Final = Path("/sys/dev/block")
_VGS_OUTPUT_BYTES: Final = 1 << 20


def names_reservations(table: FenceDevice) -> bool:
    """Whether a table is recognisably for reservations. For a wrapper of another name only its metadata tells."""
    return any(agent in Path(table.agent).name for agent in ("fence_scsi", "fence_mpath"))


def relied_on(fencing: Fencing, node: str) -> bool:
    """Whether a fence of a node can succeed by reservations alone, so that they must cover every shared disk."""
    tables = [table for table in fencing.devices_of(node) if "fence_heuristics_" not in table.agent]
    levels = ([each for each in tables if each.level == table.level] for table in tables)
    return any(all(map(names_reservations, level)) for level in levels)


def in_sysfs(path: str) -> Path | None:
    """The directory of a block device; None if the path is not one."""
    try:
        status = Path(path).stat()
    except (OSError, ValueError):
        return None
    return by_number(status.st_rdev) if stat.S_ISBLK(status.st_mode) else None


def by_number(device: int) -> Path:
    """The directory of a device number."""
    return (BY_NUMBER / f"{os.major(device)}:{os.minor(device)}").resolve()


def attribute(device: Path, name: str) -> str:
    """An attribute of a block device; empty if it has none."""
    with suppress(OSError):
        return (device / name).read_text(errors="replace").strip()
    return ""


def volume_group(device: Path) -> str:
    """That of a logical volume; empty for any other device."""
    group = re.match(r"(?:[^-]|--)+", attribute(device, "dm/name"))
    return group[0].replace("--", "-") if group and attribute(device, "dm/uuid").startswith("LVM-") else ""


def below(device: Path) -> list[Path]:
    """What a device is made of: the disk of a partition, or the members of a device-mapper or RAID device."""
    if (device / "partition").exists():
        return [device.parent]
    return sorted(each.resolve() for each in device.glob("slaves/*"))


def leaves(device: Path) -> list[Path]:
    """The disks at the bottom of a device. Each path of a multipath device is one."""
    return [leaf for lower in below(device) for leaf in leaves(lower)] or [device]


def paths(path: str) -> list[str]:
    """The device files of all paths to a disk."""
    device = in_sysfs(path)
    return [f"/dev/{leaf.name}" for leaf in leaves(device)] if device and below(device) else [path]


def live_paths(path: str) -> list[str]:
    """Those of `paths` on which the kernel does not hold commands back, as it does while it reconnects."""
    states = ((each, attribute(device, "device/state") if (device := in_sysfs(each)) else "") for each in paths(path))
    return [each for each, state in states if state in {"", "running"}]


def connection(path: str) -> tuple[object, ...]:
    """Changes when the kernel finds a path to the disk anew, as after an iSCSI logout and login."""
    device = in_sysfs(path)
    found = leaves(device) if device else ()
    return tuple((str(leaf), attribute(leaf, "diskseq"), attribute(leaf, "device/state")) for leaf in found)


def identity(path: str) -> str:
    """A disk's world-wide identifier; empty if it has none or is not there."""
    device = in_sysfs(path)
    return next(filter(None, (attribute(leaf, "device/wwid") for leaf in leaves(device))), "") if device else ""


def uncovered(device: Path, disks: Iterable[str]) -> list[str]:
    """The disks under a device that are not among these."""
    covered = {leaf for disk in filter(None, map(in_sysfs, disks)) for leaf in leaves(disk)}
    return sorted({f"/dev/{leaf.name}" for leaf in leaves(device) if leaf not in covered})


def shared_volumes(vgs: Sequence[str], timeout: float, groups: Collection[str] | None = None) -> list[str]:
    """The physical volumes of LVM's shared volume groups. Blocks.

    Args:
        vgs: the command.
        timeout: seconds.
        groups: only of these.

    Raises:
        DeviceError: vgs failed.
    """
    columns = ("--noheadings", "--nolocking", "--shared", "--separator", ":", "--options", "vg_attr,vg_name,pv_name")
    result = execute("vgs", (*vgs, *columns), timeout, kept=_VGS_OUTPUT_BYTES)
    if not result.ok:
        raise DeviceError(f"vgs cannot list the shared disks: {result.text}", "name them in the option devices")
    rows = [line.strip().split(":", 2) for line in result.output.splitlines() if ":/" in line]
    shared = [row for row in rows if row[2:] and row[0][5:] in {"c", "s"}]
    return [volume for _, group, volume in shared if groups is None or group in groups]
