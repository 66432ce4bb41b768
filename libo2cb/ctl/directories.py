"""Finds out whether the daemons can write their files. It writes nothing, so any user gets the answer."""

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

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
            elif usage.f_blocks and usage.f_bavail * usage.f_frsize < MIN_FREE_BYTES:
                yield str(directory), "full"
            elif usage.f_files and not usage.f_ffree:
                yield str(directory), "out of inodes"


def _is_read_only_for(pid: int, directory: Path) -> bool:
    """A monitoring agent may run this command in a mount namespace in which everything is read-only."""
    lines = (line.split(b" ") for line in Path(f"/proc/{pid}/mountinfo").read_bytes().splitlines())
    options = {fields[4]: (*fields[5].split(b","), *fields[-1].split(b",")) for fields in lines}
    points = (bytes(it).replace(b" ", rb"\040") for it in (directory, *directory.parents))
    return b"ro" in next((options[point] for point in points if point in options), ())
