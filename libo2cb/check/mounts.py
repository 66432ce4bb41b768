"""Checks what is mounted: that each volume is, that it has its locks, and that it hides no files."""

from collections.abc import Iterator, Mapping, Sequence

from libo2cb.check.entries import check_mounted
from libo2cb.status.check_line import CheckLine, failed, note
from libo2cb.status.findings_kernel import lockless_reason
from libo2cb.volumes import bare, table
from libo2cb.volumes.fstab import FstabLine
from libo2cb.volumes.lockless import lockless_mounts
from protocol.frozen import replace


def check_mounts(entries: Sequence[FstabLine], *, damage: bool = False) -> Iterator[CheckLine]:
    """A line for each fault of this node's mounts. With `damage`, the remedy begins with `ocfs2_ctl fsck`."""
    mounts = table.mounted()
    for device, point in lockless_mounts():
        what, reason = lockless_reason(device, point)
        yield failed("mounts", f"{what}: {reason.why}", reason.do)
    volumes = {entry.mount_point: entry for entry in reversed(entries) if entry.is_cluster_volume}
    written = {point: bare.listing(found) for point, entry in volumes.items() if (found := _bare_files(entry, mounts))}
    uncovered = {point: files for point, files in written.items() if point not in mounts}
    expected = table.expected_mounts(entries, mounts)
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


def _bare_files(entry: FstabLine, mounts: Mapping[str, FstabLine]) -> list[str]:
    """Some of the files that were written into a mount point while its volume was not mounted.

    A mount point within another shared filesystem is not searched, since that may be frozen.
    """
    if not entry.mount_point.startswith("/") or any(mounts[p].is_remote for p in entry.needed_paths if p in mounts):
        return []
    return bare.files_in(entry.mount_point, mounted=entry.mount_point in mounts)
