"""Finds out whether anything on this node uses a disk. It reads no disk, and does not wait for a frozen volume."""

import re
import stat
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import Busy, KernelMounts
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.processes import program_name

_MAPPED_PARTITION: Final = re.compile(r"part\d+-")
"""The beginning of the UUID that kpartx gives a partition of a multipath device."""


def users_of(paths: Iterable[str]) -> dict[str, str]:
    """For each of these disks that is in use, what uses it, one of its partitions or one of its paths."""
    users: dict[str, str] = {}
    disk_of_file: dict[str, str] = {}
    for path in paths:
        if (device := block.in_sysfs(path)) is None:
            continue
        disk = device.parent if (device / "partition").exists() else device
        parts = [disk, *_partitions(disk)]
        if user := _exclusive_user(parts):
            users[path] = user
        else:
            disk_of_file |= {file: path for each in (*parts, *block.leaves(disk)) for file in _device_files(each)}
    for file, user in _writers(disk_of_file) if disk_of_file else ():  # one walk of /proc can take seconds
        users.setdefault(disk_of_file[file], user)
    return users


def user_of_device(device: Path) -> str:
    """What uses this very device, or "". The other partitions or logical volumes of its disk do not count."""
    return _exclusive_user([device]) or next((user for _, user in _writers(_device_files(device))), "")


def _exclusive_user(parts: Collection[Path]) -> str:
    for part in parts:
        for holder in (each for each in _holders(part) if each not in parts):
            return f"{block.title(holder)} is built on it"
        if not block.has_holders(part) and KernelMounts().busy(block.device_node(part.name)) is Busy.BUSY:
            return f"{block.title(part)} is mounted, or a program has it open exclusively"
    return ""


def _holders(device: Path) -> list[Path]:
    return sorted(each.resolve() for each in device.glob("holders/*"))


def _partitions(disk: Path) -> list[Path]:
    mapped = (each for each in _holders(disk) if _MAPPED_PARTITION.match(block.attribute(each, "dm/uuid")))
    return [*(each.parent for each in disk.glob("*/partition")), *mapped]


def _device_files(device: Path) -> list[str]:
    generic = (block.device_node(each.name) for each in device.glob("device/scsi_generic/*"))
    return [block.device_node(device.name), block.title(device), *generic]


def _writers(files: Collection[str]) -> Iterator[tuple[str, str]]:
    """Find the processes that have a disk open for writing.

    QEMU and sbd do not open a disk exclusively. multipathd and udev keep it open too, but only for reading.
    """
    for pid in procfs.pids():
        for file in procfs.open_files(pid):
            with suppress(OSError):  # closed meanwhile
                if file.name in files and file.link.lstat().st_mode & stat.S_IWUSR:
                    yield file.name, f"{program_name(pid)} (pid {pid}) has {file.name} open for writing"
