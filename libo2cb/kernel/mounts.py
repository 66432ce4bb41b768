r"""The mount table: what is mounted where, change notification, and whether a device is still in use.

The kernel decides the outcome of a mount, so the table is read each time and never cached. "Not in the table" does not
mean "not in use": A's umount(2) removes the mount from the table, then runs `ocfs2_hb_ctl -K` and waits for it while
still holding the device. `umount -l`, or a mount in a namespace that we cannot see, has the same effect. `busy` checks
whether the device is in use.

/proc/self/mountinfo has one line per mount, with space, tab, newline and backslash in names escaped as \ooo:

    36 35 253:16 / /srv/vm\040images rw,noatime shared:1 - ocfs2 /dev/vdb rw,...
    id parent major:minor root mount-point options optional... - fstype source options
"""

import errno as errnos
import fcntl
import os
import re
import select
import struct
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from libo2cb.errors import ServiceUnavailable
from libo2cb.kernel.mount_port import Busy, DeviceId, DeviceKind, Mount, MountTable, NoDevice, device_of, identify
from libo2cb.kernel.verbose import Scope, verbosef
from libo2cb.wording import shortage

if TYPE_CHECKING:
    import asyncio

__all__ = [
    "Busy",
    "DeviceId",
    "DeviceKind",
    "KernelMounts",
    "Mount",
    "MountTable",
    "NoDevice",
    "device_of",
    "devices_by_mount_id",
    "identify",
    "mountinfo_lines",
    "parse_mountinfo",
]

OCFS2 = "ocfs2"
MOUNTINFO = "/proc/self/mountinfo"
BLOCK_DEVICES = "/sys/block"

READ_ATTEMPTS = 10
READ_BYTES = 64 * 1024

LOOP_GET_STATUS64 = 0x4C05
_LOOP_INFO64 = struct.Struct("=QQ216x")  # device and inode of the backing file; the rest is unused

_FIELDS_BEFORE_OPTIONAL = 6
_FIELDS_AFTER_DASH = 2
_ID_AND_DEVICE = re.compile(rb"^(\d+) \d+ (\d+):(\d+) ", re.MULTILINE)
_ESCAPE = re.compile(rb"\\([0-7]{3})")


def _read_table() -> bytes:
    """Read a consistent snapshot of the table, unless it changes faster than it can be read.

    The kernel returns it a page at a time. Suppose A's volume is just past the end of a page when B's, listed earlier,
    is unmounted. Before Linux 5.8 all later lines move up by one, so the next page skips A's line and A's volume seems
    gone.
    """
    fd = os.open(MOUNTINFO, os.O_RDONLY | os.O_CLOEXEC)
    try:
        for _ in range(READ_ATTEMPTS):
            os.lseek(fd, 0, os.SEEK_SET)
            data = b"".join(iter(lambda: os.read(fd, READ_BYTES), b""))
            if not _changed(fd):
                break
        return data
    finally:
        os.close(fd)


def _changed(fd: int) -> bool:
    """Return whether the table changed since the descriptor was opened or last polled."""
    poll = select.poll()
    poll.register(fd, select.POLLPRI)
    return bool(poll.poll(0))


def parse_mountinfo(data: bytes, fstypes: Iterable[str] = (OCFS2,)) -> list[Mount]:
    """Parse mountinfo and return the mounts of these filesystem types. Malformed lines are skipped."""
    return [line.mount for line in mountinfo_lines(data, fstypes)]


class MountinfoLine(NamedTuple):
    """A mount, with the further fields of its line.

    Attributes:
        root: the directory of the filesystem that the mount shows.
        options: those of the filesystem, which are the same for all its mounts.
        mount_id: unique across namespaces. /proc/PID/fdinfo has it for each open file.
        mount_options: those of this one mount.
    """

    mount: Mount
    root: bytes
    options: list[bytes]
    mount_id: int = 0
    mount_options: tuple[bytes, ...] = ()


def mountinfo_lines(data: bytes, fstypes: Iterable[str] | None) -> list[MountinfoLine]:
    """Like `parse_mountinfo`, with those fields. With None, it returns the mounts of all types."""
    wanted = None if fstypes is None else {os.fsencode(f) for f in fstypes}
    return [parsed for line in data.split(b"\n") if (parsed := _parse_line(line, wanted)) is not None]


def devices_by_mount_id(data: bytes) -> dict[int, int]:
    """Return the device number of every mount in mountinfo. It is several times as fast as `mountinfo_lines`."""
    found = _ID_AND_DEVICE.findall(data)
    return {int(mount_id): os.makedev(int(major), int(minor)) for mount_id, major, minor in found}


def _parse_line(line: bytes, wanted: set[bytes] | None) -> MountinfoLine | None:
    fields = line.split(b" ")
    if wanted is not None and wanted.isdisjoint(fields):  # most lines, and each mount and unmount waits for them
        return None
    try:
        dash = fields.index(b"-", _FIELDS_BEFORE_OPTIONAL)
        fstype, source = fields[dash + 1 : dash + 1 + _FIELDS_AFTER_DASH]
        major, minor = map(int, fields[2].split(b":"))
        device = os.makedev(major, minor)
        mount_id = int(fields[0])
    except (ValueError, OverflowError):
        return None
    if wanted is not None and fstype not in wanted:
        return None
    mount = Mount(DeviceId(DeviceKind.BLOCK, device), _unescape(fields[4]), os.fsdecode(fstype), _unescape(source))
    return MountinfoLine(mount, fields[3], fields[-1].split(b","), mount_id, tuple(fields[5].split(b",")))


def _unescape(field: bytes) -> str:
    return os.fsdecode(_ESCAPE.sub(lambda found: bytes([int(found[1], 8) & 0xFF]), field))


class KernelMounts:
    """The kernel's mount table, as seen in this process's namespace.

    Args:
        fstypes: the filesystem types to report.
    """

    def __init__(self, fstypes: Iterable[str] = (OCFS2,)) -> None:
        self._fstypes = tuple(fstypes)
        self._loop: asyncio.AbstractEventLoop | None = None
        self._table: int | None = None
        self._asked: int | None = None  # for has_changed: a descriptor reports each change only once
        self._inner: select.epoll | None = None

    def mounts(self) -> list[Mount]:
        """Return all mounts, in the kernel's order."""
        try:
            data = _read_table()
        except OSError as error:
            verbosef(Scope.OCFS2, "read", MOUNTINFO, result=error)
            do = shortage(error.errno) or "mount /proc"
            raise ServiceUnavailable("the mount table", says="cannot be read", do=do) from error
        verbosef(Scope.OCFS2, "read", MOUNTINFO, result=len(data))
        return parse_mountinfo(data, self._fstypes)

    def watch(self, loop: "asyncio.AbstractEventLoop", callback: Callable[[], None]) -> None:
        """Run the callback on the loop after every change."""
        if self._inner is not None:
            raise RuntimeError("the mount table is already being watched")
        try:
            self._table = os.open(MOUNTINFO, os.O_RDONLY | os.O_CLOEXEC)
            self._asked = os.open(MOUNTINFO, os.O_RDONLY | os.O_CLOEXEC)
            self._inner = select.epoll()
            # mountinfo is always readable and signals a change as priority data, so a plain add_reader would spin. Put
            # an epoll in between that waits only for priority data.
            self._inner.register(self._table, select.EPOLLPRI)
        except OSError as error:
            self.close()
            do = shortage(error.errno) or "mount /proc"
            raise ServiceUnavailable("the mount table", says="cannot be watched", do=do) from error

        def woken() -> None:
            # The kernel reports each change once, and the loop's own poll of the inner epoll may have consumed it. So
            # an empty result means nothing here; the call only clears the wake-up.
            if self._inner is not None:
                self._inner.poll(0)
            callback()

        loop.add_reader(self._inner.fileno(), woken)
        self._loop = loop

    def has_changed(self) -> bool:
        """Return whether the table may have changed since the last call, or since `watch`. Never blocks."""
        return self._asked is None or _changed(self._asked)

    def close(self) -> None:
        """Stop watching."""
        if self._inner is not None:
            if self._loop is not None and not self._loop.is_closed():
                self._loop.remove_reader(self._inner.fileno())
            self._inner.close()
        for descriptor in (self._table, self._asked):
            if descriptor is not None:
                os.close(descriptor)
        self._loop = self._inner = self._table = self._asked = None

    def busy(self, path: str, device: DeviceId | None = None) -> Busy:
        """Test with an exclusive open, which fails with EBUSY while a block device is mounted.

        Regular files have no exclusive open, so the loop devices backed by the file are tested instead. If none is
        found, the result is UNKNOWN.
        """
        try:
            found = identify(path)
        except NoDevice:
            return Busy.UNKNOWN
        if device is not None and found != device:
            return Busy.UNKNOWN
        if found.kind is DeviceKind.BLOCK:
            return _exclusive(path, found)
        answers = {_exclusive(loop, None) for loop in _loops_on(found)}
        if Busy.BUSY in answers:
            return Busy.BUSY
        return Busy.FREE if answers == {Busy.FREE} else Busy.UNKNOWN


def _exclusive(path: str, device: DeviceId | None) -> Busy:
    flags = os.O_RDONLY | os.O_EXCL | os.O_NONBLOCK | os.O_CLOEXEC
    try:
        fd = os.open(path, flags)
    except OSError as error:
        verbosef(Scope.OCFS2, "open", path, "O_RDONLY|O_EXCL", result=error)
        return Busy.BUSY if error.errno == errnos.EBUSY else Busy.UNKNOWN
    verbosef(Scope.OCFS2, "open", path, "O_RDONLY|O_EXCL", result=fd)
    try:
        if device is not None and device_of(os.fstat(fd)) != device:
            return Busy.UNKNOWN  # the path changed to another device between stat and open
        return Busy.FREE
    finally:
        os.close(fd)


def _loops_on(file: DeviceId) -> Iterator[str]:
    """Yield the loop devices backed by a file, matched by device and inode rather than by the recorded path."""
    for backing in Path(BLOCK_DEVICES).glob("loop*/loop/backing_file"):
        loop = f"/dev/{backing.parent.parent.name}"
        try:
            fd = os.open(loop, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
        except OSError:
            continue
        try:
            info = fcntl.ioctl(fd, LOOP_GET_STATUS64, bytes(_LOOP_INFO64.size))
        except OSError:  # ENXIO: it was detached meanwhile
            continue
        finally:
            os.close(fd)
        if _LOOP_INFO64.unpack(info) == (file.device, file.inode):
            yield loop
