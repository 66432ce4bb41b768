"""Recognises a disk of tgt, whose reservations fall short in two ways that no command can make up for.

A registration belongs to one session. The kernel resends its writes with the login that follows an outage, before any
daemon could register again. And WRITE SAME and UNMAP are not checked against the reservation at all.
"""

from typing import Final

from libo2cb.kernel.disks import block

FAULTS: Final = (
    "with reservations, tgt refuses a node's writes after each new login, so an outage of 10 s crashes every node that"
    " writes; it also lets a fenced node zero and discard blocks"
)
INSTEAD: Final = "serve the disk with LIO (targetcli), or fence by a power device and not by reservations"
_VENDOR: Final = "IET"


def serves(disk: str) -> bool:
    """Return whether any path of a disk shows tgt's default vendor."""
    device = block.in_sysfs(disk)
    paths = block.leaves(device) if device else []
    return any(block.attribute(path, "device/vendor") == _VENDOR for path in paths)
