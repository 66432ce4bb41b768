"""Verifies that a device still is what this node's kernel takes it for, down to the whole disk.

Nothing tells a kernel when another node rewrites a partition table, removes a logical volume or formats the whole
disk. The old device then looks blank, and lies in the middle of somebody's data.
"""

import os
import re
from pathlib import Path
from typing import Final

from libo2cb.command.common import Failure
from libo2cb.kernel.disks import block
from libo2cb.programs import run_program
from libo2cb.volumes import lvm

SECTOR_BYTES: Final = 512
_SECONDS: Final = 60.0
_TABLES: Final = frozenset({"dos", "gpt", "PMBR"})
_CONTAINER: Final = re.compile(r"\w+_raid_member|crypto_LUKS|DM_integrity|drbd|bcache|vdo")


def signatures(path: str) -> list[str]:
    """The signatures that are on a device now, whatever this node has cached.

    Raises:
        Failure: it cannot be read.
    """
    try:
        with os.fdopen(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as device:
            os.posix_fadvise(device.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            device.read(SECTOR_BYTES)  # wipefs takes a disk that it cannot read for one without signatures
    except OSError as error:
        raise Failure(f"cannot tell whether {path} holds data: {error.strerror}") from None
    return list(dict.fromkeys(_output("wipefs", "--no-act", "--noheadings", "--output=TYPE", path).split()))


def require_current(path: str) -> None:
    """Raise Failure unless all the devices below this one still have it in the place where the kernel has."""
    device = block.in_sysfs(path)
    if why := device and _outdated(device):
        do = "Another node may have changed the disk: compare `lsblk -f` on all nodes, and rescan or reboot this one"
        raise Failure(f"nothing is written to {path}: {why}. {do}")


def _outdated(device: Path) -> str:
    lower, kind = block.below(device), block.attribute(device, "dm/uuid")
    if not lower or block.is_multipath(device):  # the paths of a multipath device show the same blocks
        return ""
    if (device / "partition").exists() or re.match(r"part\d+-", kind):
        why = _partition(device, lower[0])
    elif kind.startswith("LVM-"):
        why, lower = _logical_volume(device), _physical_volumes(device)
        why = why or next(filter(None, (_other_content(each, {"LVM2_member"}) for each in lower)), "")
    else:
        why = next(filter(None, (_member(device, each) for each in lower)), "")
    return why or next(filter(None, map(_outdated, lower)), "")


def _partition(device: Path, disk: Path) -> str:
    found = signatures(_node(disk))
    if others := [each for each in found if each not in _TABLES]:
        return f"its whole disk, {_node(disk)}, holds {' and '.join(others)}"
    start = block.attribute(device, "start") or min((at for _, at in _mapped(device)), default=-1) // SECTOR_BYTES
    rows = _output("partx", "--raw", "--noheadings", "--output=START,SECTORS", "-", _node(disk)) if found else ""
    if f"{start} {block.attribute(device, 'size')}" not in rows.splitlines():
        return f"{_node(disk)} no longer has the partition {device.name} in that place"
    return ""


def _logical_volume(device: Path) -> str:
    name, uuid = block.attribute(device, "dm/name"), block.attribute(device, "dm/uuid")
    volume = next((each for each in lvm.logical_volumes() if each.mapper_uuid == uuid), None)
    if volume is None:
        return f"LVM no longer has the logical volume {name}"
    stripes = {(block.in_sysfs(path), at) for segment in volume.segments for path, at in segment}
    resized = volume.size != int(block.attribute(device, "size")) * SECTOR_BYTES
    if resized or (volume.plain and stripes != _mapped(device)):
        return f"{volume.full_name} has been resized or moved since it was activated here"
    return ""


def _physical_volumes(device: Path) -> list[Path]:
    """Those below a logical volume, which may be made of hidden ones."""
    group = block.volume_group(device)
    below = (_physical_volumes(it) if block.volume_group(it) == group else [it] for it in block.below(device))
    return [each for found in below for each in found]


def _other_content(device: Path, expected: set[str]) -> str:
    others = [each for each in signatures(_node(device)) if each not in expected]
    return f"it lies on {_node(device)}, which holds {' and '.join(others)}" if others else ""


def _member(device: Path, member: Path) -> str:
    """Judge a part of a RAID array or of any other mapping. It may show the signatures of the device above it."""
    own = set(filter(_CONTAINER.fullmatch, signatures(_node(member))))
    has_header = block.attribute(device, "md/metadata_version") not in {"", "none"}
    if not own and (has_header or block.attribute(device, "dm/uuid").startswith("CRYPT-LUKS")):
        return f"{_node(member)} is no longer a part of {_node(device)}"
    return _other_content(member, {*own, *signatures(_node(device))})


def _mapped(device: Path) -> set[tuple[Path | None, int]]:
    """Where the pieces of a linear or striped mapping begin: the device, and the offset in bytes."""
    pieces = re.findall(r"(\d+):(\d+) (\d+)", _output("dmsetup", "table", block.attribute(device, "dm/name")))
    return {(block.by_number(os.makedev(int(a), int(b))), int(sector) * SECTOR_BYTES) for a, b, sector in pieces}


def _node(device: Path) -> str:
    return block.device_node(device.name)


def _output(*command: str) -> str:
    try:
        done = run_program(command, _SECONDS)
    except OSError as error:
        raise Failure(
            f"cannot tell whether {command[-1]} holds data: {command[0]}: {error.strerror or error}"
        ) from None
    if done.code:
        raise Failure(f"cannot tell whether {command[-1]} holds data: {' '.join(done.stderr.split())}")
    return done.stdout
