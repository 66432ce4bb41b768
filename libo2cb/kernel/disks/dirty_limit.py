"""Bounds the dirty page cache of the devices that hold OCFS2 volumes.

A commit waits for all buffered data of its volume, so one guest's flush waits for whatever its neighbours have written.
The kernel keeps a device's limit as a share of the node's, which shrinks as guests take memory. So it is renewed.

A note in the run directory tells our limits from an administrator's. Without the note, all count as theirs, and stay.
"""

import json
import mmap
from collections.abc import Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Final

from libo2cb.files import read_json, replace_file
from libo2cb.kernel.disks import block
from libo2cb.wording import os_error_text

_WHOLE: Final = 1_000_000
"""The file max_ratio_fine counts millionths."""
_SMALLEST_SHARE: Final = _WHOLE // 1000
"""The kernel rounds a share down to 1024ths. If that leaves nothing, Linux 6.12 makes every write sleep."""
_LARGEST_SHARE: Final = _WHOLE // 4
"""Near the node's own limit, that of a device has no effect."""


def settings_of(device: Path) -> Path:
    """The directory with the writeback settings of a block device. A partition has those of its disk."""
    return ((device.parent if (device / "partition").exists() else device) / "bdi").resolve()


def is_supported(settings: Path) -> bool:
    """Whether the kernel can limit a device's dirty data, as Linux can since 6.2."""
    return (settings / "strict_limit").exists()


class DirtyLimits:
    """Sets and removes the limits. `apply` may block.

    Args:
        limit: in bytes; 0 for none.
        run: the run directory.
    """

    def __init__(self, limit: int, run: Path, vmstat: Path = Path("/proc/vmstat")) -> None:
        self._limit, self._note, self._vmstat = limit, run / "dirty-limits", vmstat

    @cached_property
    def _ours(self) -> dict[str, int]:
        """The limits that we have set, each as a share of the node's, by the device's directory in sysfs."""
        return read_json(self._note, dict[str, int]) or {}

    def apply(self, devices: Iterable[Path]) -> set[str]:
        """Limit these devices, and free those that no longer hold a volume. Returns what has failed."""
        wanted = {str(it) for it in map(settings_of, devices) if self._limit and is_supported(it)}
        before, failures = dict(self._ours), set()
        for settings in wanted | before.keys():
            try:
                self._set(Path(settings), self._share() if settings in wanted else _WHOLE)
            except OSError as error:
                failures.add(f"{settings}: {os_error_text(error)}")
        if self._ours != before:
            with suppress(OSError):
                replace_file(self._note, json.dumps(self._ours))
        return failures

    def _share(self) -> int:
        pages = int(dict(map(str.split, self._vmstat.read_text().splitlines()))["nr_dirty_threshold"])
        return max(_SMALLEST_SHARE, min(_LARGEST_SHARE, _WHOLE * self._limit // max(1, pages * mmap.PAGESIZE)))

    def _set(self, settings: Path, share: int) -> None:
        key = str(settings)
        present = block.attribute(settings, "max_ratio_fine"), block.attribute(settings, "strict_limit")
        if present not in {(str(_WHOLE), "0"), (str(self._ours.get(key)), "1")}:  # an administrator's, or gone
            self._ours.pop(key, None)
            return
        (settings / "max_ratio_fine").write_text(str(share))
        (settings / "strict_limit").write_text("0" if share == _WHOLE else "1")
        if share == _WHOLE:
            self._ours.pop(key, None)
        else:
            self._ours[key] = share
