"""Finds the files that were written into a mount point while its volume was not mounted. A mount hides them."""

import ctypes
import os
import posixpath
import shlex
from collections.abc import Collection, Iterator
from contextlib import contextmanager, nullcontext, suppress
from itertools import islice
from typing import Final

_OPEN_TREE, _AT_FDCWD, _OPEN_TREE_CLONE = 428, -100, 1
MAX_DIRECTORIES: Final = 1000
"""Empty directories hold no data. A search gives up after so many."""
NAMED: Final = 3
VIEW: Final = "/run/bare"


@contextmanager
def uncovered(directory: str) -> Iterator[int]:
    """Open a directory without the mounts below it. Only root can. Raises OSError."""
    # A copy of its mount belongs to no namespace, and ends when it is closed.
    flags = _OPEN_TREE_CLONE | os.O_CLOEXEC
    top = ctypes.CDLL(None, use_errno=True).syscall(_OPEN_TREE, _AT_FDCWD, os.fsencode(directory), flags)
    if top < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), directory)
    try:
        yield top
    finally:
        os.close(top)


def files_in(point: str, *, mounted: bool) -> list[str]:
    """The first few files in a mount point's own directory, which a mount hides. The volume is not touched.

    While the volume is mounted, only root can find them.
    """
    parent, name = posixpath.split(point)
    with suppress(OSError), uncovered(parent) if mounted else nullcontext() as top:
        found = islice(_files(point if top is None else name, top), NAMED + 1)
        return [posixpath.join(parent, each) for each in found]
    return []


def _files(directory: str, top: int | None) -> Iterator[str]:
    device = None
    with suppress(OSError):
        for path, below, files, descriptor in islice(os.fwalk(directory, dir_fd=top), MAX_DIRECTORIES):
            here = os.fstat(descriptor).st_dev
            device = here if device is None else device
            if here == device:
                yield from (posixpath.join(path, each) for each in sorted(files))
            else:  # another filesystem is mounted within it
                below.clear()


def listing(files: Collection[str]) -> str:
    """Name some of these files, for a message."""
    return ", ".join([*files][:NAMED]) + (" and more" if len(files) > NAMED else "")


def how_to_move(point: str) -> str:
    """The advice for files that a mount hides."""
    parent, name = posixpath.split(point)
    show = shlex.join(("mount", "--mkdir", "--bind", parent, VIEW))
    return f"{show}; move them from {shlex.quote(f'{VIEW}/{name}')} to the volume, or delete them; umount {VIEW}"
