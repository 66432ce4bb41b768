"""Finds the volume and the options of a mount. Every function here may block, so none runs on the event loop.

The kernel shows a mount's options only once it has succeeded. Until then they are taken from the command that is
mounting, or else from fstab and the mount units.
"""

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import ConfigError
from libo2cb.kernel import block, gfs2_sysfs
from libo2cb.kernel.labels import labels
from libo2cb.kernel.mounts import mountinfo_lines
from libo2cb.volumes import table
from libo2cb.volumes.fstab import CLUSTER_TYPES, FstabLine
from ocfs2_controld.plugins.backing.reader import devices_of
from ocfs2_controld.plugins.damage.kernel import gfs2_place, place_of, uuids_by_device
from protocol.damage import Place

PROC: Final = Path("/proc")
_MOUNTERS: Final = frozenset({b"mount", b"mount.ocfs2", b"ocfs2_mount"})
_ERRORS: Final = re.compile(r"(?:^|^-o|[,=])errors=([\w-]+)")
_SEARCH_SECONDS: Final = 1.0


def any_entry_panics() -> bool:
    """Whether fstab or a mount unit gives the option to a volume that may be OCFS2."""
    return any(entry.panics and entry.fstype != "gfs2" for entry in _entries())


def joining(lockspace: str) -> tuple[Place, bool | None]:
    """The volume that is joining, and whether its mount has errors=panic; None if that cannot be found out."""
    directories = gfs2_sysfs.directories(lockspace)
    devices = [] if directories else [it for it, uuid in uuids_by_device().items() if it and uuid == lockspace]
    if not (devices := devices or devices_of(lockspace, (), (), _SEARCH_SECONDS)):
        return Place(lockspace, ""), None
    place = gfs2_place(directories[0]) if directories else place_of(lockspace, labels().get(lockspace, ""), devices[0])
    return place, asks_for_panic(devices, _mount_commands(), _entries())


def asks_for_panic(
    devices: Collection[Path], commands: Iterable[list[str]], entries: Iterable[FstabLine]
) -> bool | None:
    """Whether one of these devices is being mounted with errors=panic; None if nothing names any."""
    own = [entry for entry in entries if table.device_of(entry.source) in devices]
    for words in commands:
        has_device = any(table.device_of(word) in devices for word in words)
        if has_device or any(entry.mount_point in words for entry in own):
            if values := [value for word in words for value in _ERRORS.findall(word)]:
                return bool(values[-1] == "panic")
            if has_device and any(word.startswith("/") and not word.startswith("/dev/") for word in words):
                return False  # with both a device and a directory, mount does not read fstab
    return any(entry.panics for entry in own) if own else None


def mounted_with_panic(ocfs2: Mapping[str, Collection[str]], known: Collection[str]) -> list[Place]:
    """The volumes that are mounted with the option, except the known ones. `ocfs2` has the mount points by UUID."""
    lines = mountinfo_lines((PROC / "self/mountinfo").read_bytes(), CLUSTER_TYPES)
    devices = {it.mount.mount_point: it.mount.device.device for it in lines if b"errors=panic" in it.options}
    if not devices:
        return []
    numbers = set(map(block.number_text, devices.values()))
    of_gfs2 = (it for it in gfs2_sysfs.clustered() if it.lockspace not in known and it.device_number in numbers)
    of_ocfs2 = {fs: devices[it] for fs, points in ocfs2.items() for it in points if it in devices and fs not in known}
    found = [place_of(fs, labels().get(fs, ""), block.by_number(device)) for fs, device in of_ocfs2.items()]
    return [*found, *(gfs2_place(it.directory) for it in of_gfs2)]


def _entries() -> Iterator[FstabLine]:
    with suppress(ConfigError):
        yield from (entry for entry in table.read_table() if entry.is_cluster_volume)


def _mount_commands() -> Iterator[list[str]]:
    """The arguments of root's running mount commands. Reading those of any other process could hang."""
    for process in PROC.glob("[0-9]*"):
        with suppress(OSError):
            is_mounter = (process / "comm").read_bytes().strip() in _MOUNTERS
            if is_mounter and b"\nUid:\t0\t" in (process / "status").read_bytes():  # mount is setuid
                yield os.fsdecode((process / "cmdline").read_bytes()).split("\0")[1:]
