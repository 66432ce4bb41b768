"""Finds out how full the mounted volumes are, without hanging on one.

statfs takes a cluster lock, and cannot be killed while it waits for that. So a volume that is known to stand still is
not asked, and any other by a child, which is left behind if it hangs.
"""

import fcntl
import os
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import quote

from libo2cb.config import STATE_DIR
from libo2cb.files import read_or_empty
from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import MOUNTINFO, mountinfo_lines
from libo2cb.status.facts import Facts, Space
from protocol.health import Trait, has_trait

STATFS_SECONDS: Final = 3.0
"""The limit for all volumes together."""
WAIVERS: Final = STATE_DIR / "full-by-design"
"""It has an empty file for each such volume."""
ROOT: Path = Path("/")
_STAT: Final = ("@stat", "--file-system", "--format=%t %S %b %a", "--")
"""The end of a shutdown waits minutes for a process that it cannot kill, unless its name begins with "@"."""
_MAGIC_NUMBERS: Final = frozenset({b"7461636f", b"1161970"})
"""Of OCFS2 and GFS2. After an unmount, the answer would be that of the node's own disk."""
_EXT4_IO_ERRORS: Final = frozenset({"2", "6", "8"})
"""Its own numbers for EIO, ENOSPC and EROFS."""
_START_TIME: Final = 19
"""Among the fields of /proc/PID/stat that follow the name."""
_POLL_SECONDS: Final = 0.01


class Volume(NamedTuple):
    """A volume that is mounted here for writing.

    Attributes:
        number: of its device, as "MAJOR:MINOR".
        lockspace: empty if ocfs2_controld knows of none, as with the classic driver.
    """

    number: str
    mount_points: tuple[str, ...]
    lockspace: str

    @property
    def waiver(self) -> Path:
        """The file that declares it full by design."""
        return WAIVERS / quote(os.fsencode(self.lockspace or self.mount_points[0]), safe="")


def with_space(facts: Facts, run: Path) -> Facts:
    """Add the space of each volume that answers in time, and its read-only images. `run` is the run directory."""
    volumes = mounted_volumes(facts)
    if not volumes:
        return facts
    still = _standing_still(facts)
    asked = [] if facts.silent else [volume for volume in volumes if volume.lockspace not in still]
    spaces = _measure_all(asked, run)
    unmeasured = {volume.mount_points[0] for volume in volumes} - {space.mount_point for space in spaces}
    images = tuple(_read_only_images(volumes))
    return replace(facts, spaces=spaces, unmeasured=tuple(sorted(unmeasured)), read_only_images=images)


def mounted_volumes(facts: Facts) -> list[Volume]:
    """Return the volumes that can run full for this node. Touches none of them."""
    points: dict[str, list[str]] = {}
    for line in mountinfo_lines((ROOT / MOUNTINFO.lstrip("/")).read_bytes(), ("ocfs2", "gfs2")):
        if b"ro" not in line.options:
            points.setdefault(block.number_text(line.mount.device.device), []).append(line.mount.mount_point)
    by_point = {point: group.fs for group in facts.groups for point in group.mount_points}
    of_gfs2 = {each.device_number: each.lockspace for each in gfs2_sysfs.clustered(ROOT)}
    volumes = []
    for number, its_points in points.items():
        lockspace = of_gfs2.get(number) or by_point.get(its_points[0], "")
        volumes.append(Volume(number, tuple(its_points), lockspace))
    return volumes


def _standing_still(facts: Facts) -> set[str]:
    found = {group.fs for group in facts.groups if group.state != "running"}
    for problem in facts.ocfs2.kernel_problems if facts.ocfs2 else ():
        freezes = has_trait(problem.kind, Trait.FREEZES) if problem.freezes is None else problem.freezes
        if freezes or has_trait(problem.kind, Trait.DISK):
            found.update(problem.lockspaces)
    return found


def _measure_all(volumes: list[Volume], run: Path) -> tuple[Space, ...]:
    found: dict[Volume, Space] = {}
    deadline = time.monotonic() + STATFS_SECONDS

    def measure(volume: Volume) -> None:
        point = volume.mount_points[0]
        with suppress(OSError, ValueError):
            magic, unit, blocks, free = _statfs(point, _lock(run, volume, deadline)).split()
            if magic in _MAGIC_NUMBERS and int(blocks):
                waiver = str(volume.waiver) if os.path.lexists(volume.waiver) else ""
                found[volume] = Space(point, volume.lockspace, int(blocks) * int(unit), int(free) * int(unit), waiver)

    threads = [threading.Thread(target=measure, args=(volume,), daemon=True) for volume in volumes]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join(max(0.0, deadline - time.monotonic()))
    return tuple(found[volume] for volume in volumes if volume in found)


def _statfs(point: str, lock: int) -> bytes:
    """Return the output of a child, to which the lock is handed over. Status starts faster without `subprocess`."""
    with ExitStack() as ours:
        with ExitStack() as its:
            its.callback(os.close, lock)
            reader, writer = os.pipe()
            its.callback(os.close, writer)
            output = ours.enter_context(os.fdopen(reader, "rb"))
            # Whoever reads our own output must not wait for this child.
            streams = [
                (os.POSIX_SPAWN_DUP2, lock, 0),
                (os.POSIX_SPAWN_DUP2, writer, 1),
                (os.POSIX_SPAWN_DUP2, writer, 2),
            ]
            child = os.posix_spawnp("stat", (*_STAT, point), os.environ, file_actions=streams)
        ours.callback(os.waitpid, child, 0)
        return output.read()


def _lock(run: Path, volume: Volume, deadline: float) -> int:
    """Return a locked file for the child to keep, so that children do not pile up behind one that hangs.

    Other users than root may be unable to create any file, so they lock one of the kernel's. Root does not, because
    any user could then hide the finding from it.
    """
    descriptor = -1
    if os.geteuid() == 0:
        with suppress(OSError):
            descriptor = os.open(run / f"statfs-{volume.number}.lock", os.O_RDONLY | os.O_CREAT, 0o600)
    if descriptor < 0:
        descriptor = os.open(ROOT / "sys/dev/block" / volume.number / "dev", os.O_RDONLY)
    while time.monotonic() < deadline:
        with suppress(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return descriptor
        time.sleep(_POLL_SECONDS)
    os.close(descriptor)
    raise TimeoutError


def _read_only_images(volumes: list[Volume]) -> Iterator[str]:
    """Yield the images on these volumes whose ext4 has given up after an error, until it is mounted again."""
    folders = tuple(f"{point}/" for volume in volumes for point in volume.mount_points)
    for ext4 in sorted((ROOT / "sys/fs/ext4").glob("loop*")):
        image = read_or_empty(ROOT / "sys/class/block" / ext4.name / "loop/backing_file")
        if image.startswith(folders) and _has_failed(ext4):
            yield image


def _has_failed(ext4: Path) -> bool:
    """Whether a filesystem has had an I/O error since its mount.

    Most kernels still show it as "rw" then. And its superblock keeps the last error until an fsck, so the time counts.
    """
    if read_or_empty(ext4 / "last_error_errcode") not in _EXT4_IO_ERRORS:
        return False
    try:
        # The journal's thread starts with the mount. It never execs, so this read cannot hang.
        stat = read_or_empty(ROOT / "proc" / read_or_empty(ext4 / "journal_task") / "stat")
        started = int(stat.rpartition(") ")[2].split()[_START_TIME]) / os.sysconf("SC_CLK_TCK")
        mounted = time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + started
        return int(read_or_empty(ext4 / "last_error_time")) > mounted
    except (IndexError, ValueError):  # it has no journal, or has just been unmounted
        return False
