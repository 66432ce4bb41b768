"""Finds the signs of damage in the kernel's log. An I/O error is none: a fenced node has many. Pure."""

import re
from typing import Final

from libo2cb.volumes import doubtful_inode
from ocfs2_controld.plugins.health.gfs2_log import Gfs2Log
from ocfs2_controld.plugins.health.ocfs2_log import corrupt_device
from protocol.frozen import frozen

_OCFS2_WITHOUT_DEVICE: Final = re.compile(
    r"\(.*,\d+,\d+\):ocfs2_\w+:\d+ ERROR: (?:bad entry in directory|Checksum failed for |Fixed CRC32 failed)"
)
_GFS2: Final = re.compile(r"gfs2: fsid=(?P<table>[^:]+:.+?)(?:\.(?:\d+|s))?: (?P<text>.*)")
_GFS2_DAMAGE: Final = re.compile(
    r"fatal: (?:filesystem consistency error|invalid metadata block)|rgrp \d+ has an error"
)
_GFS2_IO_ERROR: Final = re.compile(r"fatal: I/O error|Error -?\d+ writing to journal")


@frozen
class Sign:
    """The volume that a line of the kernel's log calls damaged. With neither field, it is any mounted OCFS2.

    Attributes:
        device: OCFS2: the kernel's name for it, such as "dm-3".
        table: GFS2: its lock table.
    """

    device: str = ""
    table: str = ""


class SignFinder:
    """Follows the kernel's messages.

    Attributes:
        doubtful: one of them may or may not mean damage.
    """

    def __init__(self) -> None:
        self.doubtful = False
        self._journals = Gfs2Log()
        self._failing: set[str] = set()

    def read(self, line: str) -> Sign | None:
        """Take in one message, and return the volume that it reports as damaged, if any."""
        self.doubtful |= doubtful_inode.LOGGED.match(line) is not None
        skipped = len(self._journals.skipped)
        self._journals.read(line)
        if found := _GFS2.match(line):
            damaged = self._is_inconsistent(found["table"], found["text"]) or len(self._journals.skipped) > skipped
            return Sign(table=found["table"]) if damaged else None
        if device := corrupt_device(line):
            return Sign(device=device)
        return Sign() if _OCFS2_WITHOUT_DEVICE.match(line) else None

    def _is_inconsistent(self, table: str, text: str) -> bool:
        """Whether a message of GFS2 reports damage on the disk.

        After a failed write GFS2's memory no longer matches the disk, so until the next mount nothing counts.
        """
        if text.startswith("Trying to join cluster"):
            self._failing.discard(table)
        elif _GFS2_IO_ERROR.match(text):
            self._failing.add(table)
        return table not in self._failing and _GFS2_DAMAGE.match(text) is not None
