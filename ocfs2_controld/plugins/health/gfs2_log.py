"""Finds in the kernel's log the GFS2 volumes that have skipped a failed node's journal, or may not replay it. Pure."""

import re
from typing import Final

from libo2cb.kernel.dlm import slots
from libo2cb.kernel.dlm.slots import Slots
from libo2cb.kernel.log_prefixes import DLM, GFS2_JOINED

_MEMBERS: Final = re.compile(rf"{DLM}(?:remove member (?P<node>\d+)|(?:joining|leaving) the lockspace )")
_NO_SLOT: Final = re.compile(rf"{GFS2_JOINED}recover_slot jid -2 ")
"""GFS2's message about a failed node whose journal it does not know.

Until it has mounted, GFS2 logs its name without a journal's number, and has no say in the replays.
"""
_READ_ONLY: Final = re.compile(rf"{GFS2_JOINED}jid=\d+: Can't replay: read-only ")
"""The message that GFS2 repeats each second on a read-only mount. It blames the block device in any case."""


class Gfs2Log:
    """Follows the kernel's log for the journals that GFS2 has skipped.

    Attributes:
        skipped: the lockspaces that have skipped a journal since they were joined.
        refused_replays: by lockspace, how often since then it has left a dirty journal because it only reads.
    """

    def __init__(self) -> None:
        self.skipped: set[str] = set()
        self.refused_replays: dict[str, int] = {}
        self._slots: dict[str, Slots] = {}
        self._removed: dict[str, int] = {}

    def read(self, line: str) -> None:
        """Take in one message of the kernel's log."""
        if name := slots.lockspace_of(line):
            self._slots[name] = slots.logged(self._slots.get(name, Slots()), line)
        if found := _MEMBERS.match(line):
            name = found["name"].replace("/", "!")
            if found["node"]:
                self._removed[name] = int(found["node"])
            else:
                self.skipped.discard(name)
                self.refused_replays.pop(name, None)
                self._slots.pop(name, None)
                self._removed.pop(name, None)
        elif found := _READ_ONLY.match(line):
            self.refused_replays[found["name"]] = self.refused_replays.get(found["name"], 0) + 1
        elif found := _NO_SLOT.match(line):
            name = found["name"]
            # A node that fails in its own join causes the same line, and has no journal yet.
            if self._removed.pop(name, 0) not in self._slots.get(name, Slots()).newcomers:
                self.skipped.add(name)
