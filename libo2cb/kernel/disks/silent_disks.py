"""Finds the block devices that do not answer, without hanging on them.

A multipath device whose LUN is gone can queue a read for ever. Not even SIGKILL ends the process that waits for it, and
no process exits before all its threads have. So each read is made by a child, which is left behind if it hangs.
"""

import subprocess
import threading
import time
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel.disks import block
from libo2cb.programs import with_system_path

READ_SECONDS: Final = 20.0
"""The limit for all devices together."""
LARGE_READ: Final = 128 << 10
"""This covers the superblocks, and takes several jumbo frames."""
SCAN_SECONDS: Final = 10.0
"""The time for a program that reads all disks, once one is known to be silent. LVM hangs unless it filters that out."""
REMEDY: Final = (
    "repair its paths; or, if its LUN has been deleted, run `multipathd disablequeueing map NAME` and remove the device"
)

_hanging: Final[dict[Path, subprocess.Popen[bytes]]] = {}
"""The children that have been left behind, by their device's directory in sysfs."""


def try_reads(paths: Iterable[str], size: int = LARGE_READ) -> dict[str, bool | None]:
    """Read the start of these devices, all at once and past the cache. Paths of anything else are left out.

    Returns:
        For each path whether the read has succeeded; None if it has not returned. Such a device is not read again
        until it has.
    """
    devices = {path: device for path in paths if (device := block.in_sysfs(path))}
    children = _still_hanging()
    new = {device: path for path, device in devices.items() if device not in children}
    children |= {device: _start_read(path, size) for device, path in new.items()}
    deadline = time.monotonic() + READ_SECONDS
    for device in new:
        with suppress(subprocess.TimeoutExpired):
            children[device].wait(max(deadline - time.monotonic(), 0))
        if children[device].returncode is None:
            _hanging[device] = children[device]
            threading.Thread(target=children[device].wait, daemon=True).start()
    codes = {path: children[device].returncode for path, device in devices.items()}
    return {path: None if code is None else code == 0 for path, code in codes.items()}


def among(paths: Iterable[str]) -> list[str]:
    """Return those of these paths whose device does not answer."""
    return [path for path, result in try_reads(paths).items() if result is None]


def known() -> list[str]:
    """Return the names of the devices that this process has found silent, and that still are. It reads none."""
    return sorted(map(block.title, _still_hanging()))


def _still_hanging() -> dict[Path, subprocess.Popen[bytes]]:
    return {device: child for device, child in _hanging.items() if child.returncode is None}


def _start_read(path: str, size: int) -> subprocess.Popen[bytes]:
    command = ("dd", f"if={Path(path).absolute()}", f"bs={size}", "count=1", "iflag=direct,nonblock")
    return subprocess.Popen(  # noqa: S603 (no shell)
        command,
        # Whoever reads our output must not wait for this child.
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        cwd="/",
        env=with_system_path(),
    )
