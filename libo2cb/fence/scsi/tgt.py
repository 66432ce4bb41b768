"""Recognises a disk of tgt, whose reservations fall short in two ways that no command can make up for.

A registration belongs to one session. The kernel resends its writes with the login that follows an outage, before any
daemon could register again. And WRITE SAME and UNMAP are not checked against the reservation at all.
"""

from pathlib import Path
from typing import Final

from libo2cb.fence.scsi.lio import designators
from libo2cb.kernel.disks import block

FAULTS: Final = (
    "with reservations, tgt refuses a node's writes after each new login, so an outage of 10 s crashes every node that"
    " writes; it also lets a fenced node zero and discard blocks"
)
INSTEAD: Final = "serve the disk with LIO (targetcli), or fence by a power device and not by reservations"
_VENDOR: Final = "IET"
_LAYOUT: Final = ((1, 36), (3, 8), (3, 16))
"""The types and sizes of the designators on its identification page: the vendor's id, and two NAA identifiers.

Its settings change the vendor's name and these values, but not this layout.
"""


def serves(disk: str) -> bool:
    """Return whether any path of a disk shows tgt's default vendor, or its identification page."""
    device = block.in_sysfs(disk)
    return device is not None and any(map(_is_tgt, block.leaves(device)))


def _is_tgt(path: Path) -> bool:
    return block.attribute(path, "device/vendor") == _VENDOR or tuple(designators(path)) == _LAYOUT
