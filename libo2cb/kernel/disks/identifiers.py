"""The disks that hold a block device's data, and their world-wide identifiers. Nothing here touches a disk."""

import fcntl
import re
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.kernel.disks import block

MAPPER_CONTROL: Final = "/dev/mapper/control"
_TRANSPARENT: Final = frozenset({"linear", "striped", "multipath", "crypt"})
"""With these targets of the device mapper, each block is in one place below. A mirror or a cache has it in several."""
_DM_DEV_STATUS: Final = 0xC138FD07
_DM_TABLE_STATUS: Final = 0xC138FD0C
_DM_IOCTL: Final = struct.Struct("=3I2IIiIIIQ264x")  # version, size, start, targets, opens, flags, event, -, device
_DM_TARGET: Final = struct.Struct("=20xI16s")  # offset of the next one, type
_DM_BUFFER_FULL, _DM_NOFLUSH = 1 << 8, 1 << 11
_DESIGNATORS: Final = {3: "naa", 2: "eui"}
_LVM_UUID: Final = re.compile(r"LVM-.{32}(.{6})(.{4})(.{4})(.{4})(.{4})(.{4})(.{6})")


class Stack(NamedTuple):
    """The disks, and the logical volume if any, of which a block device is made.

    Attributes:
        disks: each with the number of the partition that is used, or 0. None stands for whatever may have its data on
            other disks on each node, such as DRBD or a mirror.
        logical_volume: the UUID of the uppermost one, as LVM prints it; empty if there is none above such a device.
    """

    disks: list[tuple[Path | None, int]]
    logical_volume: str = ""


def stack_of(device: Path, partition: int = 0) -> Stack:
    """Follow a device down to its disks. A multipath device counts as one of its paths."""
    lower = block.below(device)
    if not lower:
        return Stack([(device, partition)])
    if number := block.attribute(device, "partition"):
        return stack_of(lower[0], int(number))
    targets, uuid = mapper_targets(device), block.attribute(device, "dm/uuid")
    if not targets or not targets <= _TRANSPARENT:
        return Stack([(None, 0)])
    if "multipath" in targets:
        lower = [max(lower, key=can_be_asked)]
    part = re.match(r"part(\d+)-", uuid)  # as kpartx names them
    stacks = [stack_of(each, int(part[1]) if part else partition) for each in lower]
    volume = _LVM_UUID.fullmatch(uuid)
    disks = [disk for stack in stacks for disk in stack.disks]
    return Stack(disks, "-".join(volume.groups()) if volume else stacks[0].logical_volume)


def of_first_disk(device: Path) -> tuple[str, ...]:
    """The identifiers that the kernel knows for the first disk under a device."""
    disk = stack_of(device).disks[0][0]
    return known_to_kernel(disk) if disk else ()


def mapper_targets(device: Path) -> set[str]:
    """The types in the table of a device-mapper device; none for any other device."""
    if not (device / "dm").exists():
        return set()
    number = block.parse_number((device / "dev").read_text())
    size = 16 << 10
    with open(MAPPER_CONTROL, "rb", buffering=0) as control:  # noqa: PTH123 (a constant)
        while True:
            buffer = bytearray(size)
            _DM_IOCTL.pack_into(buffer, 0, 4, 0, 0, size, _DM_IOCTL.size, 0, 0, _DM_NOFLUSH, 0, 0, number)
            fcntl.ioctl(control, _DM_TABLE_STATUS, buffer)
            start, count, _, flags = _DM_IOCTL.unpack_from(buffer)[4:8]
            if not flags & _DM_BUFFER_FULL:
                break
            size *= 4
    found, offset = set(), 0
    for _ in range(count):
        offset, kind = _DM_TARGET.unpack_from(buffer, start + offset)
        found.add(kind.partition(b"\0")[0].decode("ascii", "replace"))
    return found


def open_count(device: Path) -> int:
    """How many programs, filesystems and other devices have a device-mapper device open."""
    number = block.parse_number((device / "dev").read_text())
    buffer = bytearray(_DM_IOCTL.pack(4, 0, 0, _DM_IOCTL.size, _DM_IOCTL.size, 0, 0, 0, 0, 0, number))
    with open(MAPPER_CONTROL, "rb", buffering=0) as control:  # noqa: PTH123 (a constant)
        fcntl.ioctl(control, _DM_DEV_STATUS, buffer)
    return int(_DM_IOCTL.unpack(buffer)[6])


def can_be_asked(disk: Path) -> bool:
    """Whether it is a SCSI disk with identifiers, for which the kernel does not hold commands back."""
    return (disk / "device/vpd_pg83").exists() and block.attribute(disk, "device/state") == "running"


def known_to_kernel(disk: Path) -> tuple[str, ...]:
    """A disk's identifiers as the kernel has last read them. It removes an NVMe namespace if they change."""
    with suppress(OSError):
        return parse_page((disk / "device/vpd_pg83").read_bytes())
    # The attribute "uuid" falls back to the NGUID, and "wwid" to a serial number.
    kind, _, value = block.attribute(disk, "wwid").partition(".")
    found = [("uuid", value)] if kind == "uuid" else []
    found += [("eui", block.attribute(disk, name)) for name in ("nguid", "eui")]
    digits = ((kind, re.sub(r"[- ]", "", value).lower()) for kind, value in found)
    return tuple(f"{kind}.{value}" for kind, value in digits if value.strip("0"))


def unique_names(disk: Path) -> frozenset[str]:
    """A disk's NAA and EUI identifiers. Each path of one disk has the same, but so may another disk."""
    return frozenset(each for each in known_to_kernel(disk) if each.startswith(("naa.", "eui.")))


def are_namesakes(one: Path, other: Path) -> bool:
    """Whether two disks have the same `unique_names`, or two partitions have the same number on such disks."""
    if (number := block.attribute(one, "partition")) != block.attribute(other, "partition"):
        return False
    names = {unique_names(each.parent if number else each) for each in (one, other)}
    return len(names) == 1 and all(names)


def whole_disks() -> list[Path]:
    """All disks that have a device file, and are not made of others."""
    devices = (each.resolve() for each in sorted(block.BY_NUMBER.glob("*")))
    return [each for each in devices if (each / "device").exists() and not block.below(each)]


def parse_page(page: bytes) -> tuple[str, ...]:
    """The NAA and EUI-64 identifiers of the logical unit in SCSI's Device Identification page, the longest NAA first.

    Those of a port differ from path to path. A vendor's text is often a serial number that each hypervisor makes up.
    """
    found, at, end = set(), 4, min(len(page), 4 + int.from_bytes(page[2:4]))
    while page[1:2] == b"\x83" and at + 4 <= end:
        of_unit, kind, length = not page[at + 1] & 0x30, _DESIGNATORS.get(page[at + 1] & 0x0F), page[at + 3]
        value = page[at + 4 : at + 4 + length]
        if of_unit and kind and at + 4 + length <= end and any(value[1:]):
            found.add(f"{kind}.{value.hex()}")
        at += 4 + length
    return tuple(sorted(found, key=lambda each: (not each.startswith("naa"), -len(each), each)))
