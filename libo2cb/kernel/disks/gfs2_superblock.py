"""Reads the superblock of a GFS2 volume (struct gfs2_sb in linux/gfs2_ondisk.h). Reading can block indefinitely."""

import os
import struct
from contextlib import suppress
from typing import Final

from protocol.frozen import frozen

OFFSET: Final = 65536
_MAGIC: Final = 0x01161970
_TYPE_SUPERBLOCK: Final = 1
_LAYOUT: Final = struct.Struct(">II88x64s64s32x16s")  # magic, block type, lock protocol, lock table, UUID
_MASTER: Final = struct.Struct(">36xI16xQ")  # in the superblock: block size, block of the master directory
_INODE: Final = struct.Struct(">I144xI80x")  # struct gfs2_dinode: magic, number of directory entries
_ENTRY: Final = struct.Struct(">8xQ4xHH16x")  # struct gfs2_dirent: block, length of the record, length of the name


@frozen
class Gfs2Superblock:
    """The identity of a GFS2 volume.

    Attributes:
        uuid: 32 upper-case hexadecimal digits.
        label: its lock table, CLUSTER:NAME, which blkid shows as the label.
        local: whether it is a single-node volume (lock_nolock).
        slots: the number of its journals, and so of the nodes that can mount it; 0 if it is not known.
        in_fsck: fsck.gfs2 is repairing it, or has not finished. It cannot be mounted then.
    """

    uuid: str
    label: str
    local: bool = False
    slots: int = 0
    in_fsck: bool = False

    @property
    def cluster(self) -> str:
        """The name of its cluster."""
        return self.label.partition(":")[0]


def read_gfs2_superblock(path: str) -> Gfs2Superblock | None:
    """Read the superblock of a device or image; return None if it is missing or unreadable."""
    try:
        with os.fdopen(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as device:
            data = os.pread(device.fileno(), _LAYOUT.size, OFFSET)
            magic, kind, protocol, table, uuid = _LAYOUT.unpack(data)
            if (magic, kind) != (_MAGIC, _TYPE_SUPERBLOCK):
                return None
            journals = _count_journals(device.fileno(), *_MASTER.unpack_from(data))
    except (OSError, struct.error):
        return None
    label = os.fsdecode(table.partition(b"\0")[0])
    local, in_fsck = protocol.startswith((b"lock_nolock", b"fsck_nolock")), protocol.startswith(b"fsck_")
    return Gfs2Superblock(uuid.hex().upper(), label, local, journals, in_fsck)


def _count_journals(descriptor: int, block_size: int, master: int) -> int:
    """The files in the directory jindex. The master directory is so small that its entries follow its inode."""

    def read(number: int) -> bytes:
        return os.pread(descriptor, min(block_size, OFFSET), number * block_size)

    with suppress(OSError, OverflowError, struct.error):
        os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)  # gfs2_jadd does not write through this cache
        entries, at = read(master), _INODE.size
        while at < len(entries):
            inode, length, name_length = _ENTRY.unpack_from(entries, at)
            if entries[at + _ENTRY.size :][:name_length] == b"jindex":
                magic, count = _INODE.unpack_from(read(inode))
                return max(0, int(count) - len((".", ".."))) if magic == _MAGIC else 0
            at += max(length, _ENTRY.size)
    return 0
