"""Finds out whether the daemons can write their files. It writes nothing, so any user gets the answer."""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel.disks import block
from libo2cb.kernel.mounts import mountinfo_lines
from libo2cb.kernel.tasks import procfs

EXT4: Final = Path("/sys/fs/ext4")
MIN_FREE_BYTES: Final = 256 << 10
"""A full filesystem may still show a few free blocks."""


def unwritable(directories: Iterable[Path], daemon: int) -> Iterator[tuple[str, str]]:
    """Each directory that the process `daemon` cannot write to, and what its filesystem is: "full", for example."""
    for directory in directories:
        with suppress(OSError):
            existing = next(it for it in (directory, *directory.parents) if it.exists()).resolve()
            usage = os.statvfs(existing)
            if usage.f_flag & os.ST_RDONLY and _is_read_only_for(daemon, existing):
                yield str(directory), "read-only"
            elif usage.f_blocks and _free_blocks(existing, usage) * usage.f_frsize < MIN_FREE_BYTES:
                yield str(directory), "full"
            elif usage.f_files and not usage.f_ffree:
                yield str(directory), "out of inodes"


def _free_blocks(directory: Path, usage: os.statvfs_result) -> int:
    """The blocks that root can use.

    On ext4 those are more than users get, but not all that are free: it keeps some for itself. Elsewhere the blocks
    that are free but not available are of no use to root either, as on a btrfs that has no room for its metadata.
    """
    with suppress(OSError, ValueError):
        device = block.by_number(directory.stat().st_dev)
        return max(usage.f_bavail, usage.f_bfree - int((EXT4 / device.name / "reserved_clusters").read_bytes()))
    return usage.f_bavail


def _is_read_only_for(pid: int, directory: Path) -> bool:
    """A monitoring agent may run this command in a mount namespace in which everything is read-only."""
    uppermost = {line.mount.mount_point: line for line in mountinfo_lines(procfs.mountinfo(pid), None)}
    for point in (directory, *directory.parents):
        if line := uppermost.get(str(point)):
            return b"ro" in (*line.mount_options, *line.options)
    return False
