"""Reads the superblock of a GFS2 volume (struct gfs2_sb in linux/gfs2_ondisk.h). Reading can block indefinitely."""

import os
import struct
from typing import Final

from protocol.frozen import frozen

OFFSET: Final = 65536
_MAGIC: Final = 0x01161970
_TYPE_SUPERBLOCK: Final = 1
_LAYOUT: Final = struct.Struct(">II88x64s64s32x16s")  # magic, block type, lock protocol, lock table, UUID


@frozen
class Gfs2Superblock:
    """The identity of a GFS2 volume.

    Attributes:
        uuid: 32 upper-case hexadecimal digits.
        label: its lock table, CLUSTER:NAME, which blkid shows as the label.
        local: whether it is a single-node volume (lock_nolock).
    """

    uuid: str
    label: str
    local: bool = False

    @property
    def cluster(self) -> str:
        """The name of its cluster."""
        return self.label.partition(":")[0]


def read_gfs2_superblock(path: str) -> Gfs2Superblock | None:
    """Read the superblock of a device or image; return None if it is missing or unreadable."""
    try:
        with os.fdopen(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as device:
            magic, kind, protocol, table, uuid = _LAYOUT.unpack(os.pread(device.fileno(), _LAYOUT.size, OFFSET))
    except (OSError, struct.error):
        return None
    if (magic, kind) != (_MAGIC, _TYPE_SUPERBLOCK):
        return None
    return Gfs2Superblock(
        uuid.hex().upper(), os.fsdecode(table.partition(b"\0")[0]), protocol.startswith(b"lock_nolock")
    )
