"""Finds the volume and the options of a mount. Every function here may block, so none runs on the event loop.

The kernel shows a mount's options only once it has succeeded. Until then they are taken from the command that is
mounting, or else from fstab and the mount units.
"""

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from enum import IntEnum
from pathlib import Path
from typing import Final

from libo2cb.config import ConfigError
from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.labels import labels
from libo2cb.kernel.mounts import mountinfo_lines
from libo2cb.kernel.tasks import procfs
from libo2cb.volumes import table
from libo2cb.volumes.fstab import CLUSTER_TYPES, FstabLine
from ocfs2_controld.plugins.backing.reader import devices_of
from ocfs2_controld.plugins.damage.kernel import gfs2_place, place_of, uuids_by_device
from ocfs2_controld.plugins.mount_guard.notes import Note
from protocol.damage import Place

PROC: Final = Path("/proc")
SYS: Final = Path("/sys")
_MOUNTERS: Final = frozenset({b"mount", b"mount.ocfs2", b"ocfs2_mount"})
_FLAGS: Final = {"-r": "ro", "--read-only": "ro", "-w": "rw", "--rw": "rw"}
_OPTIONS: Final = re.compile(rf"(?:^|^-o|[,=])(errors=[\w-]+|r[ow]|{'|'.join(_FLAGS)})(?=,|$)")
"""Those that matter here, in one word of a command."""
_SEARCH_SECONDS: Final = 1.0


class Panics(IntEnum):
    """When a mount makes the kernel panic."""

    NEVER = 0
    ON_ERROR = 1
    """It has errors=panic."""
    ON_ABORT = 2
    """It is a writable OCFS2 without that option, which still panics when its journal is aborted."""


def reboots_after_a_panic() -> bool:
    """Whether kernel.panic, a crash kernel or a running watchdog restarts this machine."""
    watchdogs = (_setting(it / "state") for it in (SYS / "class/watchdog").glob("*"))
    has_crash_kernel = _setting(SYS / "kernel/kexec_crash_loaded") == "1"
    return _setting(PROC / "sys/kernel/panic") not in {"", "0"} or has_crash_kernel or "active" in watchdogs


def ocfs2_needs_notes() -> bool:
    """Whether this node reboots after a panic, or has errors=panic in the entry of a volume that may be OCFS2."""
    return reboots_after_a_panic() or any(entry.panics and entry.fstype != "gfs2" for entry in _entries())


def joining(lockspace: str) -> tuple[Place, Panics | None]:
    """The volume that is joining, and when its mount panics; None if that cannot be found out."""
    directories = gfs2_sysfs.directories(lockspace)
    devices = [] if directories else [it for it, uuid in uuids_by_device().items() if it and uuid == lockspace]
    if not (devices := devices or devices_of(lockspace, (), (), _SEARCH_SECONDS)):
        return Place(lockspace, ""), None
    place = gfs2_place(directories[0]) if directories else place_of(lockspace, labels().get(lockspace, ""), devices[0])
    options = options_for(devices, _mount_commands(), _entries())
    return place, None if options is None else _panics(options, is_ocfs2=not directories)


def options_for(
    devices: Collection[Path], commands: Iterable[list[str]], entries: Iterable[FstabLine]
) -> list[str] | None:
    """The options with which one of these devices is being mounted, in their order; None if nothing names any.

    The mount waits for this, and reading the units takes longer than all the rest. So `entries` is read only if no
    command names both the device and a directory. A mount helper always does, and so does systemd's command.
    """
    incomplete = []
    for words in commands:
        has_device = any(table.device_of(word) in devices for word in words)
        if has_device and any(word.startswith("/") and not word.startswith("/dev/") for word in words):
            return _typed(words)  # with both, mount reads no fstab
        incomplete.append((has_device, words))
    own = [entry for entry in entries if table.device_of(entry.source) in devices]
    configured = [*max(own, key=lambda entry: entry.panics).options] if own else []
    for has_device, words in incomplete:
        if has_device or any(entry.mount_point in words for entry in own):
            return configured + _typed(words)
    return configured if own else None


def _typed(words: Iterable[str]) -> list[str]:
    return [_FLAGS.get(option, option) for word in words for option in _OPTIONS.findall(word)]


def _panics(options: Sequence[str], *, is_ocfs2: bool) -> Panics:
    if [it for it in options if it.startswith("errors=")][-1:] == ["errors=panic"]:
        return Panics.ON_ERROR
    is_read_only = [it for it in options if it in {"ro", "rw"}][-1:] == ["ro"]
    return Panics.ON_ABORT if is_ocfs2 and not is_read_only else Panics.NEVER


def new_mounts(ocfs2: Mapping[str, Collection[str]], known: Collection[tuple[str, bool]]) -> list[Note]:
    """A blank note for each mounted volume that needs one, except for the keys in `known`.

    Args:
        ocfs2: the mount points of OCFS2, by UUID.
    """
    with_option: dict[str, int] = {}
    without: dict[str, int] = {}
    for line in mountinfo_lines((PROC / "self/mountinfo").read_bytes(), CLUSTER_TYPES):
        if panics := _panics([*map(os.fsdecode, line.options)], is_ocfs2=line.mount.fstype == "ocfs2"):
            (with_option if panics is Panics.ON_ERROR else without)[line.mount.mount_point] = line.mount.device.device
    found = []
    for timed, devices in ((False, with_option), (True, without)):
        new = {fs: devices[it] for fs, at in ocfs2.items() for it in at if it in devices and (fs, timed) not in known}
        if new and (not timed or reboots_after_a_panic()):
            places = (place_of(fs, labels().get(fs, ""), block.by_number(device)) for fs, device in new.items())
            found += [Note(place, timed=timed) for place in places]
    if numbers := set(map(block.number_text, with_option.values())):
        of_gfs2 = (it for it in gfs2_sysfs.clustered() if (it.lockspace, False) not in known)
        found += [Note(gfs2_place(it.directory)) for it in of_gfs2 if it.device_number in numbers]
    return found


def _setting(path: Path) -> str:
    with suppress(OSError):
        return path.read_text().strip()
    return ""


def _entries() -> Iterator[FstabLine]:
    with suppress(ConfigError):
        yield from (entry for entry in table.read_table() if entry.is_cluster_volume)


def _mount_commands() -> Iterator[list[str]]:
    """The arguments of root's running mount commands. Reading those of any other process could hang.

    The highest pid comes first. That is nearly always the wanted one, which saves reading hundreds of others.
    """
    for pid in reversed(procfs.pids(PROC)):
        process = PROC / str(pid)
        with suppress(OSError):
            is_mounter = (process / "comm").read_bytes().strip() in _MOUNTERS
            if is_mounter and b"\nUid:\t0\t" in (process / "status").read_bytes():  # mount is setuid
                yield os.fsdecode((process / "cmdline").read_bytes()).split("\0")[1:]
