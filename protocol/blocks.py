"""The wire format of handshake blocks.

A block is u16 magic, u16 data length and data, little endian; blocks are concatenated without any framing. The top two
bits of the magic are the block's mode, so a daemon can also check a block that it does not know:

    01 must match   both have it, and equal          10 negotiate   both have it, with the same major version
    11 optional     never causes a refusal           00 reserved    refused, so that later versions can use it
"""

import struct
from collections.abc import Mapping
from enum import Enum
from typing import Final

from protocol.framing import BadMessage

MAX_DATA: Final = 2**16 - 1
"""Maximum length of a block's data, in bytes."""

_HEADER: Final = struct.Struct("<HH")
MODE_SHIFT: Final = 14
_MAX_NUMBER: Final = 2**MODE_SHIFT - 1


class Mode(Enum):
    """What happens when the blocks of two nodes differ. The value is the top two bits of the magic."""

    MUST_MATCH = 0b01
    NEGOTIATE = 0b10
    OPTIONAL = 0b11


def magic_of(mode: Mode, number: int) -> int:
    """Return the magic for a mode and a block number. Each mode has its own numbers, 0 to 16383."""
    if not 0 <= number <= _MAX_NUMBER:
        raise ValueError(f"a block's number must be from 0 to {_MAX_NUMBER}, not {number}")
    return mode.value << MODE_SHIFT | number


def mode_of(magic: int) -> Mode:
    """Return the mode of a block, known or not.

    Raises:
        BadMessage: it has the reserved mode.
    """
    try:
        return Mode(magic >> MODE_SHIFT)
    except ValueError:
        raise BadMessage(f"block {magic:#06x} has a mode that this version does not know") from None


def encode(blocks: Mapping[int, bytes]) -> bytes:
    """Encode blocks, sorted by magic.

    Raises:
        ValueError: a block's data is too long.
    """
    for magic, data in blocks.items():
        if len(data) > MAX_DATA:
            raise ValueError(f"block {magic:#06x}: {len(data)} bytes of data; the limit is {MAX_DATA}")
    return b"".join(_HEADER.pack(magic, len(data)) + data for magic, data in sorted(blocks.items()))


def decode(raw: bytes) -> dict[int, bytes]:
    """Parse blocks into a dict keyed by magic, in the order received.

    Raises:
        BadMessage: a block is truncated, is duplicated, or has the reserved mode.
    """
    blocks: dict[int, bytes] = {}
    at = 0
    while at < len(raw):
        if len(raw) - at < _HEADER.size:
            raise BadMessage(f"{len(raw) - at} bytes where a handshake block should begin: truncated")
        magic, length = _HEADER.unpack_from(raw, at)
        at += _HEADER.size
        if len(raw) - at < length:
            raise BadMessage(
                f"block {magic:#06x} declares {length} bytes of data, but {len(raw) - at} are left: truncated"
            )
        if magic in blocks:
            raise BadMessage(f"block {magic:#06x} appears twice")
        mode_of(magic)
        blocks[magic] = raw[at : at + length]
        at += length
    return blocks
