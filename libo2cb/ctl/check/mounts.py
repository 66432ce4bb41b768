"""Checks what is mounted: that each volume is, that it has its locks, and that it hides no files."""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from libo2cb.ctl.check.entries import check_mounted
from libo2cb.kernel.mounts import MOUNTINFO, MountinfoLine, mountinfo_lines
from libo2cb.status.check_line import CheckLine, failed, note
from libo2cb.status.findings_kernel import lockless_reason
from libo2cb.volumes import bare, table
from libo2cb.volumes.fstab import LOCKLESS, FstabLine
from libo2cb.volumes.lockless import lockless_mounts
from protocol.frozen import replace


def check_mounts(entries: Sequence[FstabLine], *, damage: bool = False) -> Iterator[CheckLine]:
    """A line for each fault of this node's mounts. With `damage`, the remedy begins with `ocfs2_ctl fsck`."""
    mounts = table.mounted()
    for device, point in lockless_mounts():
        what, reason = lockless_reason(device, point)
        yield failed("mounts", f"{what}: {reason.why}", reason.do)
    yield from check_read_only(entries, mountinfo_lines(Path(MOUNTINFO).read_bytes(), ("gfs2",)))
    expected = table.expected_mounts(entries, mounts)
    volumes = {entry.mount_point: entry for entry, is_mounted in expected if not is_mounted}
    volumes |= {entry.mount_point: entry for entry in reversed(entries) if entry.is_cluster_volume}
    written = {point: bare.listing(found) for point, entry in volumes.items() if (found := _bare_files(entry, mounts))}
    uncovered = {point: files for point, files in written.items() if point not in mounts}
    first = "if it is the damaged volume, first run ocfs2_ctl fsck; then " if damage else ""
    yield from (replace(line, do=first + line.do) for line in check_mounted(expected, uncovered))
    due = {entry.mount_point for entry, _ in expected}
    for point, files in sorted(written.items()):
        if point in mounts:
            what = f"the mount on {point} hides files that were written without it, on this node: {files}"
            yield note("mounts", what, bare.how_to_move(point))
        elif point not in due:
            what = f"files were written into {point} without its volume: {files}"
            yield note("mounts", what, "move them away before you mount it, or the mount hides them")


def check_read_only(entries: Iterable[FstabLine], mounts: Iterable[MountinfoLine]) -> Iterator[CheckLine]:
    """A note for each GFS2 volume that is, or will be, mounted with ro. A read-only bind mount of it does no harm."""
    options = {
        entry.mount_point: set(entry.options) for entry in entries if entry.meant_type == "gfs2" and not entry.is_bind
    }
    points = {point for point, wanted in options.items() if _only_reads(wanted)}
    points |= {line.mount.mount_point for line in mounts if _only_reads(set(map(os.fsdecode, line.options)))}
    for point in sorted(points):
        what = (
            f"GFS2 on {point} has the option ro: if the last node that writes fails, it hangs until this one is reset"
        )
        yield note("mounts", what, "mount it with spectator instead, which lets the next writer replay the journal")


def _only_reads(options: set[str]) -> bool:
    return "ro" in options and options.isdisjoint(("spectator", "norecovery", *LOCKLESS))


def _bare_files(entry: FstabLine, mounts: Mapping[str, FstabLine]) -> list[str]:
    """Some of the files that were written into a mount point while its volume was not mounted.

    A mount point within another shared filesystem is not searched, since that may be frozen.
    """
    if not entry.mount_point.startswith("/") or any(mounts[p].is_remote for p in entry.needed_paths if p in mounts):
        return []
    return bare.files_in(entry.mount_point, mounted=entry.mount_point in mounts)
