"""The mount table interface and its types: devices, mounts, and whether a device is in use.

Import from libo2cb.kernel.mounts, which also has the implementations.
"""

import errno as errnos
import os
import stat
from collections.abc import Callable
from enum import Enum
from typing import TYPE_CHECKING, Protocol

from libo2cb.errors import ConfigurationError
from libo2cb.kernel.verbose import Scope, verbosef
from libo2cb.wording import shown
from protocol.frozen import frozen

if TYPE_CHECKING:
    import asyncio


class DeviceKind(Enum):
    """The kind of storage that holds a volume."""

    BLOCK = "block"
    FILE = "file"


@frozen
class DeviceId:
    """Identity of a device, independent of its path.

    Attributes:
        kind: a block device or a regular file.
        device: st_rdev of a block device; st_dev of a file.
        inode: st_ino of a file; 0 for a block device.
    """

    kind: DeviceKind
    device: int
    inode: int = 0

    def __str__(self) -> str:
        number = f"{os.major(self.device)}:{os.minor(self.device)}"
        return f"block device {number}" if self.kind is DeviceKind.BLOCK else f"file {self.inode} on {number}"


class NoDevice(ConfigurationError):
    """The path does not lead to a block device or regular file.

    Attributes:
        errno: why stat failed; ENOTBLK if it is another kind of file.
    """

    def __init__(
        self, path: str, errno: int = errnos.ENOTBLK, why: str = "", cause: BaseException | None = None
    ) -> None:
        super().__init__(f'device "{shown(path, 200)}"', says="cannot be used", why=why, cause=cause)
        self.args = (path, errno)
        self.path = path
        self.errno = errno
        self.do = "check the name of the device"


def identify(path: str) -> DeviceId:
    """Return the identity of the device at a path. Follows symlinks and opens nothing.

    Raises:
        NoDevice: the path does not exist, or cannot hold a volume.
    """
    try:
        status = os.stat(path)  # noqa: PTH116 (Path("") would be the working directory)
    except OSError as error:
        verbosef(Scope.OCFS2, "stat", path, result=error)
        raise NoDevice(path, error.errno or errnos.EIO) from error
    except ValueError as error:
        raise NoDevice(path, errnos.EINVAL) from error
    verbosef(Scope.OCFS2, "stat", path)
    device = device_of(status)
    if device is None:
        raise NoDevice(path, why="it is neither a block device nor an image file")
    return device


def device_of(status: os.stat_result) -> DeviceId | None:
    """Return the identity in a stat result, or None if the file cannot hold a volume."""
    if stat.S_ISBLK(status.st_mode):
        return DeviceId(DeviceKind.BLOCK, status.st_rdev)
    if stat.S_ISREG(status.st_mode):
        return DeviceId(DeviceKind.FILE, status.st_dev, status.st_ino)
    return None


@frozen
class Mount:
    """One mount of a volume. A volume may be mounted in several places.

    Attributes:
        mount_point: the path as this process sees it, decoded with surrogateescape.
        fstype: "ocfs2".
        source: the device name given to mount.
    """

    device: DeviceId
    mount_point: str
    fstype: str
    source: str


class Busy(Enum):
    """Whether a device is open exclusively."""

    FREE = "free"
    BUSY = "busy"
    UNKNOWN = "unknown"
    """It cannot be determined: a regular file, or a device that is gone or that we may not open."""


class MountTable(Protocol):
    """Reports what is mounted and which devices are still in use."""

    def mounts(self) -> list[Mount]:
        """Return all mounts of OCFS2 volumes, in table order.

        Raises:
            O2cbError: the table cannot be read.
        """

    def watch(self, loop: "asyncio.AbstractEventLoop", callback: Callable[[], None]) -> None:
        """Run the callback on the loop after every change. The caller should read the table once after this call.

        One callback may cover many changes, or only irrelevant ones.

        Raises:
            O2cbError: the table cannot be watched.
            RuntimeError: it is already being watched.
        """

    def has_changed(self) -> bool:
        """Return whether the table may have changed since the last call, or since `watch`. Never blocks.

        It sees every earlier change, whether or not the `watch` callback has run yet. The callback may then be skipped
        for that change.
        """

    def close(self) -> None:
        """Stop watching. May be called twice."""

    def busy(self, path: str, device: DeviceId | None = None) -> Busy:
        """Return whether the device is open exclusively, as it is while mounted.

        Call it only after an UNMOUNT. The check briefly holds the device, which between a MOUNT and its result would
        make the mount fail. It can block indefinitely, so call it in a thread.

        Args:
            device: the expected device; if the path now leads to another, the result is UNKNOWN.
        """
