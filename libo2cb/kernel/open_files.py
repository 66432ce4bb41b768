"""Finds the processes that have files open for writing.

It answers while a volume is frozen, because it reads only what procfs has in memory. A stat() of an open file would
wait for a cluster lock, and so can /proc/PID/cmdline or /proc/PID/stat of a process that hangs on the volume.
"""

import os
import re
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.kernel.processes import program_name

_PROC: Final = Path("/proc")
_FDINFO: Final = re.compile(rb"^flags:\s*([0-7]+)\nmnt_id:\s*(\d+)$", re.MULTILINE)


class Writer(NamedTuple):
    """A process, and the paths of those files as it sees them."""

    pid: int
    program: str
    files: tuple[str, ...]


def writers(fstype: str, flags: int = 0) -> Iterator[Writer]:
    """The processes that have files on this type of filesystem open for writing with these flags, by pid."""
    types = _mount_types(_PROC / "self")
    for pid in sorted(int(each.name) for each in _PROC.iterdir() if each.name.isdecimal()):
        process = _PROC / str(pid)
        with suppress(OSError):  # it has exited
            opened = list(_written_files(process, flags))
            if any(mount not in types for _, mount in opened):  # libvirt gives QEMU a mount namespace of its own
                types |= _mount_types(process)
            if files := {path for path, mount in opened if types.get(mount) == fstype}:
                yield Writer(pid, program_name(pid), tuple(sorted(files)))


def _written_files(process: Path, wanted: int) -> Iterator[tuple[str, bytes]]:
    """The path and the mount id of each file that a process has open for writing."""
    for link in (process / "fd").iterdir():
        with suppress(OSError):  # closed meanwhile
            path = os.fspath(link.readlink())
            # For other descriptors than files, such as those of io_uring, fdinfo takes locks.
            found = _FDINFO.search((process / "fdinfo" / link.name).read_bytes()) if path.startswith("/") else None
            if found and (flags := int(found[1], 8)) & wanted == wanted and flags & os.O_ACCMODE != os.O_RDONLY:
                yield path, found[2]


def _mount_types(process: Path) -> dict[bytes, str]:
    """The type of each mount that a process sees, by its id. Ids are unique across namespaces."""
    lines = (line.partition(b" - ") for line in (process / "mountinfo").read_bytes().split(b"\n"))
    return {mount.split()[0]: os.fsdecode(rest.split()[0]) for mount, _, rest in lines if rest}
