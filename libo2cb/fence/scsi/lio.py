"""Recognises a disk of Linux's own SCSI target, LIO, which must never get a PREEMPT AND ABORT.

LIO files every command under the key of the reservation's holder, whichever node has sent it. So the abort of any other
key aborts nothing, although LIO confirms it. The abort of the holder's key hits the writes of the surviving nodes, and
can hang their connections until the target is rebooted.

Any one sign is enough. To take another target for LIO costs only the wait after a fence.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from libo2cb.kernel.disks import block

_VENDOR: Final = "LIO-ORG"
_IDENTIFIERS: Final = ("naa.6001405", "naa.6e843b6", f"t10.{_VENDOR}")
"""The beginnings of LIO's world-wide identifiers. 001405 is its default company id, and e843b6 is QNAP's."""
_LAYOUT: Final = re.compile(rb"\x01\x04\x05?\x06?\x08")
"""The types of the designators on its identification page, in the order of spc_emulate_evpd_83 in the kernel.

They are the vendor's id, the relative port, the port group, the logical unit group and the port's name. A LUN need not
be in either group. No setting changes the order, so it also shows on a NAS that has its own vendor and company id.
"""
_HEADER_BYTES: Final = 4
"""The size of the header of the identification page, and of each designator in it."""


def serves(disk: str) -> bool | None:
    """Whether any path of a disk shows a sign of LIO; None if the disk shows nobody's name, or is gone."""
    device = block.in_sysfs(disk)
    paths = block.leaves(device) if device else []
    shown = [(block.attribute(path, "device/wwid"), block.attribute(path, "device/vendor")) for path in paths]
    if any(identifier.startswith(_IDENTIFIERS) or vendor == _VENDOR for identifier, vendor in shown):
        return True
    if any(_LAYOUT.search(bytes(kind for kind, _ in designators(path))) for path in paths):
        return True
    return False if any(identifier or vendor for identifier, vendor in shown) else None


def designators(path: Path) -> Iterator[tuple[int, int]]:
    """Yield the type and size of each designator on the identification page, of which the kernel keeps a copy."""
    try:
        page = (path / "device/vpd_pg83").read_bytes()
    except OSError:
        return
    at = _HEADER_BYTES
    while at + _HEADER_BYTES <= len(page):
        yield page[at + 1] & 0x0F, page[at + 3]
        at += _HEADER_BYTES + page[at + 3]
