"""The one reader of what this node is configured to mount, and of what it has mounted.

Nothing here touches a cluster filesystem or reads a disk, so it also answers while a volume is frozen.
"""

import os
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from pathlib import Path, PurePosixPath
from typing import Final

from libo2cb.config import system_files
from libo2cb.kernel.disks import block, identifiers
from libo2cb.volumes import fstab
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.mount_units import MountUnits
from protocol.frozen import replace

FSTAB: Final = Path("/etc/fstab")
MOUNTS: Final = Path("/proc/self/mounts")
UNITS_ROOT: Final = Path("/")
_MAX_LINKS: Final = 40
_SHARED_NAMES: Final = tuple(f"/dev/disk/by-{kind}/" for kind in ("id", "uuid", "label", "partuuid", "partlabel"))


def read_table(path: Path | None = None) -> list[FstabLine]:
    """The entries of fstab and the mount units, of any type, as systemd will use them.

    Raises:
        ConfigError: fstab cannot be read.
    """
    return table_for(system_files.read(path or FSTAB))


def table_for(text: str) -> list[FstabLine]:
    """What `read_table` would return if fstab had this text."""
    shared, lines = remote(mounted()), []
    for line in fstab.parse(text):
        point = resolved(line.mount_point, shared) if line.mount_point.startswith("/") else line.mount_point
        lines.append(line if point == line.mount_point else replace(line, mount_point=point))
    return [_with_group(entry) for entry in MountUnits(UNITS_ROOT).in_force(lines)]


def mounted() -> dict[str, FstabLine]:
    """The uppermost mount on each mount point. The kernel's table has the format of fstab."""
    return {line.mount_point: line for line in fstab.parse(os.fsdecode(MOUNTS.read_bytes()))}


def expected_mounts(table: Iterable[FstabLine], mounts: Mapping[str, FstabLine]) -> list[tuple[FstabLine, bool]]:
    """Each cluster volume that a boot mounts, and whether it is mounted; likewise the mounts that depend on one.

    Those are its bind mounts, the images on it, and the mounts within it. systemd stops them with the volume, but does
    not start them with it.
    """
    first = _first_entries(table)
    volumes = {point for point, entry in first.items() if entry.is_cluster_volume}
    sources = _source_paths(first, mounts) if volumes else {}
    watched, found = _with_dependents(volumes, first, sources), []
    for entry in (entry for entry in reversed(first.values()) if entry.mount_point in watched and _is_due(entry)):
        mount = mounts.get(entry.mount_point)
        if entry.is_cluster_volume:
            found.append((entry, _is_mounted(entry, mount)))
        else:  # one that was bound while its volume was away shows the bare directory
            types = (*fstab.CLUSTER_TYPES, "autofs") if _origin(entry.mount_point, first, sources) in volumes else ()
            found.append((entry, mount is not None and (not types or mount.fstype in types)))
    return found


def with_dependents(table: Iterable[FstabLine], is_chosen: Callable[[FstabLine], bool]) -> list[FstabLine]:
    """The chosen entries, and those that systemd orders after one of them, in the order of the table."""
    first = _first_entries(entry for entry in table if not entry.garbled)
    chosen = {point for point, entry in first.items() if is_chosen(entry)}
    found = _with_dependents(chosen, first, _source_paths(first, mounted()) if chosen else {})
    return [entry for point, entry in reversed(first.items()) if point in found]


def cluster_mounts(table: Iterable[FstabLine]) -> list[FstabLine]:
    """The cluster volumes, the other filesystems on shared LVM, and the mounts that depend on those."""

    def is_chosen(entry: FstabLine) -> bool:
        waits = fstab.CLUSTER_UNIT in entry.required_units or bool(entry.started_groups)
        return (entry.is_cluster_volume or waits) and entry.mount_point.startswith("/") and entry.mount_point != "/"

    return with_dependents(table, is_chosen)


def _first_entries(table: Iterable[FstabLine]) -> dict[str, FstabLine]:
    """By mount point, from the end of the table. systemd skips the later lines for a mount point."""
    return {entry.mount_point: entry for entry in reversed([*table])}


def _source_paths(entries: Mapping[str, FstabLine], mounts: Mapping[str, FstabLine]) -> dict[str, str]:
    shared = remote(mounts)
    return {point: _source_path(entry, shared) for point, entry in entries.items()}


def remote(mounts: Mapping[str, FstabLine]) -> set[str]:
    """The mount points below which an access can hang."""
    return {point for point, it in mounts.items() if it.is_remote or it.fstype.startswith(("autofs", "fuse"))}


def _source_path(entry: FstabLine, remote: set[str]) -> str:
    """The directory or the file that an entry mounts; empty if its source is of another kind."""
    is_path = entry.source.startswith("/") and not entry.source.startswith(("/dev/", "//"))
    return resolved(entry.source, remote) if is_path and not entry.garbled else ""


def _ancestors(path: str) -> list[str]:
    """A path and the directories above it, the nearest first."""
    return [path, *map(str, PurePosixPath(path).parents)] if path else []


def _with_dependents(points: set[str], entries: Mapping[str, FstabLine], sources: Mapping[str, str]) -> set[str]:
    """These mount points, and those of all entries that need one of them, even by way of others."""
    needed_by: defaultdict[str, list[str]] = defaultdict(list)
    for point, source in sources.items():
        if not point.startswith("/"):
            continue
        required = entries[point].values("x-systemd.requires-mounts-for")
        for path in (point, source, *map(fstab.normal_path, required)):
            for above in _ancestors(path):
                needed_by[above].append(point)
    found, waiting = set(points), list(points)
    while waiting:
        new = {point for point in needed_by.pop(waiting.pop(), ()) if not entries[point].garbled} - found
        found |= new
        waiting += new
    return found


def _origin(point: str, entries: Mapping[str, FstabLine], sources: Mapping[str, str]) -> str:
    """The mount point of the filesystem that a bind mount shows; for any other entry its own."""
    for _ in range(_MAX_LINKS):
        if point not in entries or not entries[point].is_bind:
            break
        point = next((above for above in _ancestors(sources[point]) if above in entries and above != point), "")
    return point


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
    if not (wanted and found) or wanted == found:
        return True
    # udev gives such a link to any one of the devices that answer to it, as the paths of a disk all do.
    is_shared_name = fstab.device_path(entry.source).startswith(_SHARED_NAMES)
    return is_shared_name and identifiers.are_namesakes(wanted, found)


def _with_group(entry: FstabLine) -> FstabLine:
    device = device_of(entry.source)
    return replace(entry, group=block.volume_group(device)) if device else entry


def resolved(point: str, remote: set[str]) -> str:
    """A mount point without symbolic links, as systemd makes it. Those on a remote filesystem are not followed."""
    done, rest, links = "/", point.split("/"), 0
    while rest and (done == "/" or done not in remote) and links < _MAX_LINKS:
        parent, done = done, fstab.normal_path(f"{done}/{rest.pop(0)}")
        if done not in remote:
            with suppress(OSError, ValueError):
                target = os.readlink(done)  # noqa: PTH115 (pathlib would take most of the time of a long fstab)
                done, rest, links = "/" if target.startswith("/") else parent, [*target.split("/"), *rest], links + 1
    return fstab.normal_path("/".join((done, *rest)))
