"""Lists the processes and their open files. Nothing here waits for a frozen volume or for a dead network share.

Other reads in /proc/PID can wait for as long as that process hangs on a filesystem:

- cmdline, environ and maps need the lock of its memory, which it holds during an mmap or a page fault.
- stat and stack need a lock that it holds during an exec, in which it closes files.
- A stat() through fd, cwd or root asks the file's own filesystem.

psutil makes such reads without being asked to. So read `comm` or `status` to select processes, or use `hung_reads`.

Any user chooses the names of processes, files and mount points. They are bytes, and need not be valid text.
"""

import errno
import os
import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

PROC: Final = Path("/proc")
TOO_LONG: Final = "/(a path that is too long to show)"
_KTHREADD: Final = 2
_FDINFO: Final = re.compile(rb"^flags:\s*([0-7]+)\nmnt_id:\s*(\d+)$", re.MULTILINE)
_PROTECTED: Final = b"_safe_writes:\t1\n"


class OpenFile(NamedTuple):
    """A descriptor of a process.

    Attributes:
        link: its entry in /proc/PID/fd.
        name: an absolute path, or for other things than files a text such as "socket:[1234]".
    """

    link: Path
    name: str

    @property
    def has_path(self) -> bool:
        """Whether it is a file, a directory or a device."""
        return self.name.startswith("/")


class Opening(NamedTuple):
    """The flags with which a file is open, the id of its mount, and whether its filesystem's module protects it."""

    flags: int
    mount_id: int
    is_protected: bool = False


def pids(proc: Path = PROC) -> list[int]:
    """Return the pids of all processes, in ascending order."""
    return _numbers_in(proc)


def threads(pid: int) -> list[int]:
    """Return the ids of a process's threads; none if it has exited. Each has a directory in /proc, like a process."""
    with suppress(OSError):
        return _numbers_in(PROC / f"{pid}/task")
    return []


def kernel_threads(prefix: str, proc: Path = PROC) -> list[int]:
    """Return the pids of the kernel's threads whose names begin like this.

    Any program can take such a name, but none has kthreadd as its parent.
    """
    try:
        candidates = [int(pid) for pid in (proc / f"{_KTHREADD}/task/{_KTHREADD}/children").read_text().split()]
    except OSError:  # the kernel was built without that list
        candidates = pids(proc)
    found = []
    for pid in candidates:
        with suppress(OSError):  # it has exited
            has_the_name = (proc / f"{pid}/comm").read_bytes().startswith(prefix.encode())
            if has_the_name and b"\nPPid:\t%d\n" % _KTHREADD in (proc / f"{pid}/status").read_bytes():
                found.append(pid)
    return found


def open_files(pid: int, proc: Path = PROC) -> Iterator[OpenFile]:
    """Yield the descriptors of a process; none if it has exited, or if we may not inspect it."""
    directory = proc / f"{pid}/fd"
    with suppress(OSError):
        for number in _numbers_in(directory):
            link = directory / str(number)
            if name := link_target(link):
                yield OpenFile(link, name)


def socket_owners(inodes: Collection[int]) -> Iterator[int]:
    """Yield the pids of the processes that have one of these sockets open."""
    names = {f"socket:[{inode}]" for inode in inodes}
    if not names:
        return
    for pid in pids():
        if any(file.name in names for file in open_files(pid)):
            yield pid


def link_target(link: Path) -> str:
    """Return what a link in /proc/PID names; empty if the file has been closed, or the process has exited."""
    try:
        return os.readlink(link)  # noqa: PTH115 (pathlib would intern every name)
    except OSError as error:
        return TOO_LONG if error.errno == errno.ENAMETOOLONG else ""


def opening(link: Path) -> Opening | None:
    """Return how the file of an entry in /proc/PID/fd is open; None if it has been closed.

    Ask only about one that has a path. For others, such as those of io_uring, the kernel takes locks.
    """
    with suppress(OSError):
        text = (link.parent.with_name("fdinfo") / link.name).read_bytes()
        if found := _FDINFO.search(text):
            return Opening(int(found[1], 8), int(found[2]), _PROTECTED in text)
    return None


class MountView(NamedTuple):
    """What decides the mount table of a process. In a chroot it sees only a part of its namespace."""

    namespace: str
    root: str


def mount_view(pid: int) -> MountView | None:
    """Return a key that is equal for processes with the same mount table; None if the process has exited.

    A large host has thousands of both, so a search must not read the table once for each process.
    """
    namespace = link_target(PROC / f"{pid}/ns/mnt")
    return MountView(namespace, link_target(PROC / f"{pid}/root")) if namespace else None


def mountinfo(pid: int) -> bytes:
    """Return the mount table that a process sees. Raises OSError if it has exited."""
    return (PROC / f"{pid}/mountinfo").read_bytes()


def _numbers_in(directory: Path) -> list[int]:
    names = os.listdir(directory)  # noqa: PTH208 (much faster)
    return sorted(int(name) for name in names if name.isdecimal())
