"""Examines the disk that `setup volume` is given: whether it can be used, what it holds, and whether it is blank.

Nothing here writes to it. Another node may just have done so, which this node's page cache would not show.
"""

import errno
import mmap
import os
import stat
from contextlib import suppress
from pathlib import Path
from typing import Final, Self

from libo2cb.command.common import Failure
from libo2cb.ctl.check.volumes import Volume
from libo2cb.ctl.setup import layers
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.gfs2_superblock import read_gfs2_superblock
from libo2cb.kernel.disks.superblock import NotOcfs2, read_superblock
from protocol.frozen import frozen

MIB: Final = 1 << 20
MIN_BYTES: Final = 64 * MIB
"""The smallest disk that is formatted. The journals of four nodes take a quarter of it."""
EDGE_BYTES: Final = 16 * MIB
"""So much at each end of a disk must be zero. A guest's raw disk and plain dm-crypt have data but no signature."""


class NotBlank(Failure):
    """The disk holds data, or is in use."""


@frozen
class Disk:
    """A block device.

    Attributes:
        path: its name as the operator gave it.
        sysfs: its directory there.
    """

    path: str
    sysfs: Path

    @classmethod
    def named(cls, path: str) -> Self:
        """Find a device that a volume can be mounted from.

        Raises:
            Failure: it is missing, or is a part of another device.
        """
        try:
            status = Path(path).stat()
        except OSError as error:
            raise Failure(f"cannot use {path}: {error.strerror}; check its name with lsblk or lvs") from None
        if not stat.S_ISBLK(status.st_mode):
            raise Failure(f"{path} is not a block device: name a disk that all nodes share")
        disk = cls(path, block.by_number(status.st_rdev))
        disk._refuse_member()
        return disk

    @property
    def size(self) -> int:
        """Its size in bytes."""
        return int(block.attribute(self.sysfs, "size") or 0) * layers.SECTOR_BYTES

    @property
    def title(self) -> str:
        """Its name and size."""
        gib = self.size / (1024 * MIB)
        return f"{self.path} ({f'{gib:,.1f} GiB' if gib >= 1 else f'{self.size // MIB} MiB'})"

    @property
    def logical_volume(self) -> tuple[str, str]:
        """Its volume group and its name there; both empty if it is not a logical volume."""
        return block.logical_volume(self.sysfs)

    def volume(self) -> Volume | None:
        """The OCFS2 or GFS2 volume on it; None if there is none.

        Raises:
            SuperblockError: it cannot be read, or is damaged.
        """
        with suppress(OSError), open(self.path, "rb", buffering=0, opener=_nonblocking) as device:
            os.posix_fadvise(device.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        try:
            return read_superblock(self.path)
        except NotOcfs2:
            return read_gfs2_superblock(self.path)

    def require_blank(self) -> None:
        """Verify that the disk can be formatted without destroying anything.

        Raises:
            Failure: it holds data, is in use, or cannot be examined.
        """
        refused = f"{self.title} will not be formatted"
        only_blank = "--format takes only a blank disk: make sure that this is the device that you mean"
        self._refuse_member()
        if self.size < MIN_BYTES:
            raise Failure(f"{refused}: a volume needs at least {MIN_BYTES // MIB} MiB")
        if block.attribute(self.sysfs, "ro") == "1":
            raise Failure(f"{refused}: it is read-only; allow writes on the storage")
        try:
            used_end = self._used_end()
        except OSError as error:
            why = "it is mounted, or otherwise in use" if error.errno == errno.EBUSY else error.strerror
            raise NotBlank(f"{refused}: {why}. {only_blank}") from None
        if found := " and ".join(layers.signatures(self.path)):
            raise NotBlank(f"{refused}: it has the signature of {found}. {only_blank}")
        if used_end:
            why = f"it has data at its {used_end}, as the raw disk of a guest or an encrypted disk has"
            raise NotBlank(f"{refused}: {why}. {only_blank}")

    def _used_end(self) -> str:
        """Which end of the disk is not zero: "start", "end" or neither."""
        descriptor = os.open(self.path, os.O_RDONLY | os.O_DIRECT | os.O_EXCL)
        try:
            for end, offset in (("start", 0), ("end", self.size - EDGE_BYTES)):
                with mmap.mmap(-1, EDGE_BYTES) as buffer:  # aligned, as O_DIRECT requires
                    if os.preadv(descriptor, [buffer], offset) != EDGE_BYTES:
                        raise OSError(errno.EIO, os.strerror(errno.EIO))
                    if buffer[:] != bytes(EDGE_BYTES):
                        return end
        finally:
            os.close(descriptor)
        return ""

    def _refuse_member(self) -> None:
        """Refuse a device that another one is made of, or would be once multipathd runs."""
        whole = self.sysfs.parent if (self.sysfs / "partition").exists() else self.sysfs
        for holder in sorted({*self.sysfs.glob("holders/*"), *whole.glob("holders/*")}):
            mapped = block.attribute(holder, "dm/name")
            name = f"/dev/mapper/{mapped}" if mapped else f"/dev/{holder.name}"
            if block.is_multipath(holder):
                raise Failure(f"{self.path} is one path of the multipath device {name}: name that device")
            raise Failure(f"{self.path} is in use by {name}: name that device, or another disk")
        if block.is_claimed_by_multipath(whole) or _other_paths(whole):
            do = "set up multipath-tools, and name the device in /dev/mapper that `multipath -ll` shows"
            raise Failure(f"{self.path} is one of several paths to a disk: {do}")


def _nonblocking(path: str, flags: int) -> int:
    return os.open(path, flags | os.O_NONBLOCK)


def _other_paths(device: Path) -> bool:
    """Whether another SCSI disk has the same world-wide identifier."""
    wwid = block.attribute(device, "device/wwid")
    others = (each.resolve() for each in block.BY_NUMBER.glob("*"))
    return bool(wwid) and any(each != device and block.attribute(each, "device/wwid") == wwid for each in others)
