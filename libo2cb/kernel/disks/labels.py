"""The labels of filesystems, from udev's links. No disk is read, so this works while the storage hangs."""

import os
import re
from contextlib import suppress
from pathlib import Path
from typing import Final

DISKS: Final = Path("/dev/disk")


def labels(disks: Path = DISKS) -> dict[str, str]:
    """By UUID, as 32 upper-case digits. Of two filesystems with one label, udev links only one."""
    by_device = {device: _unescaped(name) for name, device in _links(disks / "by-label").items()}
    uuids = _links(disks / "by-uuid")
    return {uuid.replace("-", "").upper(): by_device[device] for uuid, device in uuids.items() if device in by_device}


def uuid_of(device: str, disks: Path = DISKS) -> str | None:
    """Return the UUID of the filesystem on a device such as "dm-3", in that form; None if udev has no link to it."""
    for uuid, target in _links(disks / "by-uuid").items():
        if target.name == device:
            return uuid.replace("-", "").upper()
    return None


def labels_of_blkid(output: str) -> dict[str, str]:
    """Like `labels`, from the output of `blkid --output udev`."""
    entries = (dict(re.findall(r"(?m)^ID_FS_(UUID|LABEL_ENC)=(.*)$", each)) for each in output.split("\n\n"))
    return {it["UUID"].replace("-", "").upper(): _unescaped(it.get("LABEL_ENC", "")) for it in entries if "UUID" in it}


def _links(directory: Path) -> dict[str, Path]:
    found = {}
    with suppress(OSError):
        for link in directory.iterdir():
            with suppress(OSError):
                found[link.name] = link.readlink()
    return found


def _unescaped(name: str) -> str:
    raw = re.sub(rb"\\x([0-9a-f]{2})", lambda code: bytes([int(code[1], 16)]), os.fsencode(name))
    return raw.decode("utf-8", "backslashreplace")
