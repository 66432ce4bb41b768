"""Refreshes a logical volume on this node. It may block indefinitely, so call it in a thread."""

import errno
import os
from pathlib import Path
from typing import Final

from libo2cb.programs import run_program
from libo2cb.wording import os_error_text
from protocol.grow import Refresh

BLOCK: Final = Path("/sys/block")
_SECTOR: Final = 512
# Through the shell, because the daemon is suspended until the exec: see libo2cb/fence/runner.py.
_REFRESH: Final = ("/bin/sh", "-c", 'exec lvm lvchange --refresh "$1"', "sh")


def refresh(request: Refresh, *, mounted: bool) -> str:
    """Refresh the volume if it is active here. Return the problem, or an empty string."""
    try:
        device = _find(request.volume)
        if device is None:
            return "it has the filesystem mounted, but not from this logical volume" if mounted else ""
        name = os.fsdecode((device / "dm/name").read_bytes().rstrip(b"\n"))
        # No time-out, and detached: killed half-way, lvchange leaves the device suspended.
        done = run_program((*_REFRESH, f"/dev/mapper/{name}"), detached=True)
        if done.code:
            stderr = " ".join(done.stderr.split()) or f"exit code {done.code}"
            return f"lvchange --refresh: {stderr}"
        size = int((device / "size").read_bytes()) * _SECTOR
    except OSError as error:
        return os_error_text(error)
    return "" if size >= request.size else f"after lvchange --refresh it has {size} bytes there, not {request.size}"


def _find(volume: str) -> Path | None:
    for device in BLOCK.glob("dm-*"):
        try:
            if (device / "dm/uuid").read_bytes().strip() == volume.encode():
                return device
        except OSError as error:
            if error.errno not in {errno.ENOENT, errno.ENODEV}:  # it was removed before the open, or after it
                raise
    return None
