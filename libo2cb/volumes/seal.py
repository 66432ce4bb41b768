"""`python -m libo2cb.volumes.seal`: makes the empty mount points of the cluster mounts immutable, as `chattr +i` does.

A program that runs without its volume then fails, and does not write to the node's own disk, where the next mount would
hide its files. The flag outlasts a reboot. It is set on the directory under any mount, so no volume is touched.
"""

import errno
import fcntl
import os
import platform
import posixpath
import re
import stat
import struct
import sys
from collections.abc import Collection, Iterator, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path, PurePosixPath
from typing import Final

from libo2cb.config import STATE_DIR, ConfigError
from libo2cb.files import store
from libo2cb.programs import find_program, run_program
from libo2cb.volumes import bare, table
from libo2cb.volumes.fstab import FstabLine

RECORD: Final = STATE_DIR / "sealed"
"""The mount points that we have sealed, each ended by a zero byte. The package's postrm reads it too."""
LIBVIRT: Final = "/var/lib/libvirt"
"""libvirt does not start, and its package is not updated, if they cannot set the owner of a folder there."""
_LIBVIRT_FOLDERS: Final = (
    *("boot", "images", "sanlock", "swtpm", "qemu"),
    *(f"qemu/{name}" for name in ("channel", "checkpoint", "dump", "nvram", "ram", "save", "snapshot")),
)
"""Each may be a link to a mount point elsewhere."""
_IMMUTABLE: Final = 0x10
_READ, _WRITE = (1, 2) if platform.machine().startswith(("ppc", "mips", "sparc")) else (2, 1)
_GET_FLAGS: Final = _READ << 30 | struct.calcsize("l") << 16 | 0x6601
_SET_FLAGS: Final = _WRITE << 30 | struct.calcsize("l") << 16 | 0x6602
_WITHOUT_THE_FLAG: Final = frozenset({errno.ENOTTY, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOSYS, errno.EROFS})
_MAX_DIRECTORIES: Final = 200
"""Of a mount point that holds only empty directories, all are sealed. Each is open meanwhile."""
_DPKG_SECONDS: Final = 90.0


def recorded() -> list[str]:
    """The mount points that we have sealed."""
    with suppress(OSError):
        return [os.fsdecode(point) for point in RECORD.read_bytes().split(b"\0") if point]
    return []


def seal_all(entries: Sequence[FstabLine]) -> Iterator[str]:
    """Seal the mount points of these entries that need the cluster. Yields what has failed.

    Raises:
        OSError: dpkg does not answer.
    """
    mounts = table.mounted()
    remote = table.remote(mounts)
    chosen = _on_local_disks(entries, mounts, remote)
    exempt = _needed_by_packages([entry.mount_point for entry in chosen], remote)
    for entry in chosen:
        point = entry.mount_point
        try:
            if point not in exempt:
                _seal(point, create=not entry.is_bind)
            elif point in recorded():  # the package has come later
                _unseal(point)
        except OSError as error:
            if error.errno not in _WITHOUT_THE_FLAG:
                yield f"programs can write into {point} while it is not mounted: cannot seal it: {error.strerror}"


def _on_local_disks(entries: Sequence[FstabLine], mounts: Collection[str], remote: set[str]) -> list[FstabLine]:
    """Those cluster mounts whose mount point is not within a filesystem that is shared, or is not mounted yet."""
    unusable = remote | {entry.mount_point for entry in entries if entry.mount_point not in mounts}
    return [entry for entry in table.cluster_mounts(entries) if unusable.isdisjoint(_above(entry.mount_point))]


def _above(point: str) -> list[str]:
    return [str(parent) for parent in PurePosixPath(point).parents[:-1]]


def _needed_by_packages(points: Collection[str], remote: set[str]) -> set[str]:
    """The mount points whose owner or mode libvirt or the script of a package may set."""
    top, *folders = (table.resolved(posixpath.join(LIBVIRT, name), remote) for name in ("", *_LIBVIRT_FOLDERS))
    found = {point for point in points if point in folders or top in (point, *_above(point))}
    if points and find_program("dpkg-query"):
        patterns = (re.sub(r"[*?[\\]", r"\\\g<0>", point) for point in points)
        done = run_program(("dpkg-query", "--search", "--", *patterns), _DPKG_SECONDS)
        if done.code not in {0, 1}:  # 1 means that some belong to no package
            raise OSError(f"dpkg-query has failed: {done.stderr.strip()}")
        found |= {line.partition(": ")[2] for line in done.stdout.splitlines()}
    return found


def _seal(point: str, *, create: bool) -> None:
    parent, name = posixpath.split(point)
    if create:
        Path(parent).mkdir(0o755, parents=True, exist_ok=True)
    elif not Path(parent).is_dir():
        return
    with bare.uncovered(parent) as top, ExitStack() as stack:
        if create:
            with suppress(FileExistsError):
                os.mkdir(name, 0o755, dir_fd=top)
        tree = _empty_tree(name, top, stack)
        if not (unsealed := [each for each in tree if not _flags(each) & _IMMUTABLE]):
            return
        if point not in (points := recorded()):
            _record([*points, point])
        for each in unsealed:
            _set_flags(each, _flags(each) | _IMMUTABLE)
        stack.close()
        if not _empty_tree(name, top, stack):  # a file has come meanwhile, and the operator has to move it
            _unseal(point)


def _unseal(point: str) -> None:
    parent, name = posixpath.split(point)
    with bare.uncovered(parent) as top, ExitStack() as stack:
        for each in _tree(name, top, stack):
            if each is not None:
                _set_flags(each, _flags(each) & ~_IMMUTABLE)
    _record([each for each in recorded() if each != point])


def _record(points: Sequence[str]) -> None:
    store(RECORD, b"".join(os.fsencode(point) + b"\0" for point in points))


def _empty_tree(name: str, top: int, stack: ExitStack) -> list[int]:
    """The descriptors of `_tree`; none if it holds anything but directories."""
    tree = _tree(name, top, stack)
    return [] if None in tree else [each for each in tree if each is not None]


def _tree(name: str, top: int, stack: ExitStack) -> list[int | None]:
    """Open a mount point and the directories in it. None stands for whatever else is there.

    The mount point of a bind mount can also be a file, which counts as a directory if it is empty.
    """
    found: list[int | None] = []
    waiting = [(name, top)]
    while waiting and len(found) < _MAX_DIRECTORIES:
        entry, parent = waiting.pop()
        with suppress(FileNotFoundError):
            about = os.lstat(entry, dir_fd=parent)
            is_empty_file = parent == top and stat.S_ISREG(about.st_mode) and not about.st_size
            if not (is_empty_file or stat.S_ISDIR(about.st_mode)):
                found.append(None)
                continue
            descriptor = os.open(entry, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK, dir_fd=parent)
            stack.callback(os.close, descriptor)
            found.append(descriptor)
            if not is_empty_file:
                waiting += [(each, descriptor) for each in os.listdir(descriptor)]  # noqa: PTH208 (no path)
    return [*found, None] if waiting else found


def _flags(descriptor: int) -> int:
    return int.from_bytes(fcntl.ioctl(descriptor, _GET_FLAGS, bytes(4)), sys.byteorder)


def _set_flags(descriptor: int, flags: int) -> None:
    fcntl.ioctl(descriptor, _SET_FLAGS, flags.to_bytes(4, sys.byteorder))


def main() -> str | None:
    """Seal, and return what has failed. systemd ignores a start meanwhile, so this repeats until fstab is stable."""
    failures: list[str] = []
    done = None
    try:
        while (entries := table.read_table()) != done:
            failures, done = list(seal_all(entries)), entries
    except (ConfigError, OSError) as error:
        return f"programs can write into the mount points of volumes that are not mounted: {error}"
    return "\n".join(failures) or None


if __name__ == "__main__":
    sys.exit(main())
