"""The one reader of what this node is configured to mount, and of what it has mounted.

Nothing here touches a cluster filesystem or reads a disk, so it also answers while a volume is frozen.
"""

import os
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.config import system_files
from libo2cb.kernel import block
from libo2cb.volumes import fstab
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.mount_units import MountUnits
from protocol.frozen import replace

FSTAB: Final = Path("/etc/fstab")
MOUNTS: Final = Path("/proc/self/mounts")
UNITS_ROOT: Final = Path("/")
_MAX_LINKS: Final = 40


def read_table(path: Path | None = None) -> list[FstabLine]:
    """The entries of fstab and the mount units, of any type, as systemd will use them.

    Raises:
        ConfigError: fstab cannot be read.
    """
    return table_for(system_files.read(path or FSTAB))


def table_for(text: str) -> list[FstabLine]:
    """What `read_table` would return if fstab had this text."""
    remote = {point for point, it in mounted().items() if it.is_remote or it.fstype.startswith(("autofs", "fuse"))}
    lines = []
    for line in fstab.parse(text):
        point = _resolved(line.mount_point, remote) if line.mount_point.startswith("/") else line.mount_point
        lines.append(line if point == line.mount_point else replace(line, mount_point=point))
    return [_with_group(entry) for entry in MountUnits(UNITS_ROOT).in_force(lines)]


def mounted() -> dict[str, FstabLine]:
    """The uppermost mount on each mount point. The kernel's table has the format of fstab."""
    return {line.mount_point: line for line in fstab.parse(os.fsdecode(MOUNTS.read_bytes()))}


def expected_mounts(table: Iterable[FstabLine], mounts: Mapping[str, FstabLine]) -> list[tuple[FstabLine, bool]]:
    """Each cluster volume that a boot mounts, and whether it is mounted."""
    first = {entry.mount_point: entry for entry in reversed([*table])}  # systemd skips later lines for a mount point
    due = (entry for entry in reversed(first.values()) if entry.is_cluster_volume and _is_due(entry))
    return [(entry, _is_mounted(entry, mounts.get(entry.mount_point))) for entry in due]


def device_of(source: str) -> Path | None:
    """The directory in sysfs of a source's device; None if it is not there."""
    path = fstab.device_path(source)
    return block.in_sysfs(path) if path.startswith("/dev/") else None


def source_for(typed: str) -> str:
    """The source of the cluster volume with this mount point; what was typed if there is none. Raises ConfigError."""
    point = fstab.normal_path(typed)
    return next((it.source for it in read_table() if it.is_cluster_volume and it.mount_point == point), typed)


def _is_due(entry: FstabLine) -> bool:
    """Whether every boot mounts this entry. With noauto, that takes a unit that wants it.

    A service that wants the mount need not be running, so only a target counts.
    """
    return not entry.noauto or any(unit.endswith(".target") for unit in entry.wanted_by)


def _is_mounted(entry: FstabLine, mount: FstabLine | None) -> bool:
    if mount is None:
        return False
    if mount.fstype == "autofs":  # the first access mounts it
        return True
    if entry.fstype != "auto" and mount.fstype not in fstab.CLUSTER_TYPES:
        return False
    wanted, found = device_of(entry.source), device_of(mount.source)
    return not (wanted and found) or wanted == found


def _with_group(entry: FstabLine) -> FstabLine:
    device = device_of(entry.source)
    return replace(entry, group=block.volume_group(device)) if device else entry


def _resolved(point: str, remote: set[str]) -> str:
    """A mount point without symbolic links, as systemd makes it. Those on a remote filesystem are not followed."""
    done, rest, links = "/", point.split("/"), 0
    while rest and (done == "/" or done not in remote) and links < _MAX_LINKS:
        parent, done = done, fstab.normal_path(f"{done}/{rest.pop(0)}")
        if done not in remote:
            with suppress(OSError, ValueError):
                target = os.readlink(done)  # noqa: PTH115 (pathlib would take most of the time of a long fstab)
                done, rest, links = "/" if target.startswith("/") else parent, [*target.split("/"), *rest], links + 1
    return fstab.normal_path("/".join((done, *rest)))
