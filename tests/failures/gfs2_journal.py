"""Finds gaps in the GFS2 journals of a disk image: commit records that have arrived without their transaction."""

import itertools
import struct
from pathlib import Path
from typing import Final, NamedTuple

_BLOCK: Final = 4096
_LOG_HEADER: Final = struct.pack(">II", 0x01161970, 8)
_FIELDS: Final = struct.Struct(">24xQ40xQ")
"""lh_sequence and lh_jinode of struct gfs2_log_header."""


class Header(NamedTuple):
    sequence: int
    journal: int


def _headers(image: Path) -> list[Header]:
    with image.open("rb") as disk:
        blocks = iter(lambda: disk.read(_BLOCK), b"")
        return [Header(*_FIELDS.unpack_from(block)) for block in blocks if block.startswith(_LOG_HEADER)]


def _after_a_gap(headers: list[Header]) -> set[Header]:
    """A journal's newest header follows its predecessor, unless an old one in between has not been overwritten."""
    newest = {header.journal: header for header in sorted(headers)}
    pairs = (pair for pair in itertools.pairwise(headers) if pair[1] == newest[pair[0].journal])
    return {header for before, header in pairs if before.sequence < header.sequence - 1}


def has_a_gap(image: Path) -> bool:
    """Reads twice, because a running node can overtake one reading. A gap with no old header in it is not found."""
    found = _after_a_gap(_headers(image))
    return bool(found and found & _after_a_gap(_headers(image)))
