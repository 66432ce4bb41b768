"""Finds the signs of damage in the kernel's log. An I/O error is none: a fenced node has many. Pure."""

import re
from typing import Final

from libo2cb.kernel.log_prefixes import GFS2, OCFS2_ERROR
from libo2cb.volumes import doubtful_inode
from ocfs2_controld.plugins.health.gfs2_log import Gfs2Log
from ocfs2_controld.plugins.health.ocfs2_log import corrupt_device
from protocol.frozen import frozen

_OCFS2_WITHOUT_DEVICE: Final = re.compile(
    rf"{OCFS2_ERROR}(?:bad entry in directory|Checksum failed for |Fixed CRC32 failed)"
)
_GFS2_DAMAGE: Final = re.compile(
    rf"{GFS2}(?:fatal: (?:filesystem consistency error|invalid metadata block)|rgrp \d+ has an error)"
)
_GFS2_IO_ERROR: Final = re.compile(rf"{GFS2}(?:fatal: I/O error|Error -?\d+ writing to journal)")
_GFS2_MOUNT: Final = re.compile(rf"{GFS2}Trying to join cluster")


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
        if len(self._journals.skipped) > skipped and (found := re.match(GFS2, line)):
            return Sign(table=found["table"])
        if table := self._inconsistent_table(line):
            return Sign(table=table)
        if device := corrupt_device(line):
            return Sign(device=device)
        return Sign() if _OCFS2_WITHOUT_DEVICE.match(line) else None

    def _inconsistent_table(self, line: str) -> str:
        """The lock table of the GFS2 volume on whose disk a message reports damage; empty if it does not.

        After a failed write GFS2's memory no longer matches the disk, so until the next mount nothing counts.
        """
        if found := _GFS2_MOUNT.match(line):
            self._failing.discard(found["table"])
        elif found := _GFS2_IO_ERROR.match(line):
            self._failing.add(found["table"])
        elif (found := _GFS2_DAMAGE.match(line)) and found["table"] not in self._failing:
            return found["table"]
        return ""
