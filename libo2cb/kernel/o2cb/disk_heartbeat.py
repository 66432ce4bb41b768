r"""Reads from debugfs which nodes the o2hb disk heartbeat considers alive.

With disk heartbeat there are no heartbeat links. Each region reads every node's slot on the volume and shows the result
in one debugfs file:

    /sys/kernel/debug/o2hb/REGION/livenodes    "1 2 \n": the numbers of the heartbeating nodes

A node that has unmounted or failed drops out once it has been silent for the dead threshold.
"""

from pathlib import Path
from typing import Final

DEBUGFS: Final = Path("/sys/kernel/debug")
_LIVE: Final = "livenodes"


class DiskHeartbeat:
    """Reader for o2hb's debugfs files."""

    def __init__(self, debugfs: Path = DEBUGFS) -> None:
        self._root = debugfs / "o2hb"

    def live(self, region: str) -> frozenset[int] | None:
        """Return the numbers of the nodes that heartbeat in an existing region.

        Returns None if debugfs is missing or unreadable, or if the file is not a list of numbers.
        """
        try:
            return frozenset(int(number) for number in (self._root / region / _LIVE).read_text("ascii").split())
        except (OSError, ValueError):
            return None
