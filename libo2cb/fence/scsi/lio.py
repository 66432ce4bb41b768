"""Recognises a disk of Linux's own SCSI target, LIO, which must never get a PREEMPT AND ABORT of a registered key.

LIO files every command under the key of the reservation's holder, whichever node has sent it. So the abort of any other
key aborts nothing, although LIO confirms it. The abort of the holder's key hits the writes of the surviving nodes, and
can hang their connections until the target is rebooted.
"""

from typing import Final

from libo2cb.kernel import block

_VENDOR: Final = "LIO-ORG"
_IDENTIFIERS: Final = ("naa.6001405", f"t10.{_VENDOR}")
"""How its world-wide identifiers begin. 001405 is its default company id."""


def serves(disk: str) -> bool | None:
    """Whether any path of a disk shows LIO's identifier or vendor string; None if the disk shows nobody's, or is gone.

    A product built on LIO can change both.
    """
    device = block.in_sysfs(disk)
    paths = block.leaves(device) if device else []
    shown = [(block.attribute(path, "device/wwid"), block.attribute(path, "device/vendor")) for path in paths]
    if not any(identifier or vendor for identifier, vendor in shown):
        return None
    return any(identifier.startswith(_IDENTIFIERS) or vendor == _VENDOR for identifier, vendor in shown)
