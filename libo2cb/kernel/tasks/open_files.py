"""Finds the processes that have files open for writing.

It answers while a volume is frozen, because it reads only what procfs has in memory. A stat() of an open file would
wait for a cluster lock, and so can /proc/PID/cmdline or /proc/PID/stat of a process that hangs on the volume.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from libo2cb.kernel.mounts import mountinfo_lines
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.processes import program_name


class Writer(NamedTuple):
    """A process, and the paths of those files as it sees them."""

    pid: int
    program: str
    files: tuple[str, ...]


def writers(fstype: str, flags: int = 0, *, only_unprotected: bool = False) -> Iterator[Writer]:
    """The processes that have files on this type of filesystem open for writing with these flags, by pid.

    Args:
        only_unprotected: leave out the files that ocfs2_safe_writes or gfs2_safe_writes protects.
    """
    # Their ids are unique across namespaces. libvirt gives QEMU a mount namespace of its own.
    mounts = _mount_ids(os.getpid(), fstype)
    seen_views = {procfs.mount_view(os.getpid())}
    for pid in procfs.pids():
        written = list(_written_files(pid, flags, only_unprotected=only_unprotected))
        if not written:
            continue
        if (view := procfs.mount_view(pid)) not in seen_views:
            with suppress(OSError):  # it has exited
                mounts |= _mount_ids(pid, fstype)
                seen_views.add(view)
        if files := {path for path, mount_id in written if mount_id in mounts}:
            yield Writer(pid, program_name(pid), tuple(sorted(files)))


def _written_files(pid: int, flags: int, *, only_unprotected: bool) -> Iterator[tuple[str, int]]:
    """Yield the path and the mount id of each file that a process has open for writing, with these flags."""
    for file in procfs.open_files(pid):
        opening = procfs.opening(file.link) if file.has_path else None
        if opening is None or (only_unprotected and opening.is_protected):
            continue
        if opening.flags & flags == flags and opening.flags & os.O_ACCMODE != os.O_RDONLY:
            yield file.name, opening.mount_id


def _mount_ids(pid: int, fstype: str) -> set[int]:
    """Return the ids of the mounts of this type that a process sees."""
    return {line.mount_id for line in mountinfo_lines(procfs.mountinfo(pid), (fstype,))}
