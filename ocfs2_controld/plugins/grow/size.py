"""Measures the device of a filesystem on this node, mounted or not. It may block, so call it in a thread."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel.disks import block, identifiers
from protocol.backing import Backing, BackingDisk, difference
from protocol.grow import Measure

UDEV_DATA: Final = Path("/run/udev/data")
_SECTOR: Final = 512


def measure(request: Measure, in_use: Sequence[Path] | None) -> str:
    """Return why the filesystem's device is too small on this node; empty if it has the new size.

    Args:
        in_use: the devices under its lockspace; None if this node is no member. It could still mount it later.
    """
    if in_use is not None and not in_use:
        return "it uses the filesystem, but the device is not known"
    for device in in_use or _unmounted(request):
        size = int(block.attribute(device, "size") or 0) * _SECTOR
        if size < request.size:
            do = "rescan each of its paths there, and on multipath run `multipathd resize map NAME`"
            return f"{block.title(device)} has {size} bytes there, not {request.size}: {do}"
    return ""


def _unmounted(request: Measure) -> Iterator[Path]:
    """The devices on which udev has seen the filesystem, except for those that provably are copies."""
    theirs = [Backing("", (BackingDisk(request.identifiers),))]
    for device in (each.resolve() for each in block.BY_NAME.glob("*") if not block.has_holders(each)):
        with suppress(OSError):
            lines = (UDEV_DATA / f"b{block.attribute(device, 'dev')}").read_text(errors="replace").upper().split("\n")
            if f"E:ID_FS_UUID={request.uuid}" in (line.replace("-", "") for line in lines):
                ours = Backing("", (BackingDisk(identifiers.of_first_disk(device)),))
                yield from () if difference([ours], theirs) else [device]
