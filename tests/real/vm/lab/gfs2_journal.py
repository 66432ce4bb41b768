"""Finds the commits of a GFS2 volume with one journal, in the content of its disk."""

import struct
from typing import Final

BLOCK: Final = 4096
LOG_HEADER, DESCRIPTOR = (struct.pack(">II", 0x01161970, kind) for kind in (8, 9))


def log_headers(disk) -> list[int]:
    """Their offsets in bytes, in the order of their sequence numbers."""
    found = (at for at in range(0, len(disk), BLOCK) if disk[at : at + 8] == LOG_HEADER)
    return sorted(found, key=lambda at: disk[at + 24 : at + 32])
