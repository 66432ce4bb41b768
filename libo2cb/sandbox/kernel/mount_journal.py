"""The journal of a sandbox node's mount table: HOME/log/mounts.jsonl, one JSON object per line.

    mono         time.monotonic_ns() when it was written
    call         mount, umount, or clear (a power-off removed every mount)
    uuid         the volume's UUID; null with clear
    mount_point  the mount point; null with clear

A line is written under the table's lock before it takes effect, so no reaction to a mount is dated before the mount.
A caller killed in between leaves a line with no effect, which the next holder of the lock removes. A power-off takes
the lock too, so the journal of a powered-off node is the true history of its mounts.
"""

import json
import os
import time
from collections.abc import Collection
from pathlib import Path

from libo2cb.errors import ServiceUnavailable

JOURNAL = "mounts.jsonl"
MOUNT, UMOUNT, CLEAR = "mount", "umount", "clear"

_TAIL = 1 << 16
"""Longer than any line: a path has at most 4096 bytes, each byte six characters in JSON."""


class MountJournal:
    """The mount journal. Callers must hold the table's lock.

    Args:
        directory: the node's log directory. If it is missing, the table belongs to no node and nothing is written.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._path = directory / JOURNAL

    def append(self, call: str, uuid: str | None = None, mount_point: str | None = None) -> None:
        """Record an operation before it is performed.

        Raises:
            ServiceUnavailable: the journal cannot be written; the operation must not be performed.
        """
        if not self._directory.is_dir():
            return
        entry = {"mono": time.monotonic_ns(), "call": call, "uuid": uuid, "mount_point": mount_point}
        line = json.dumps(entry, separators=(",", ":")).encode() + b"\n"
        try:
            with self._path.open("ab", buffering=0) as file:
                while line:
                    line = line[file.write(line) or 0 :]
        except OSError as error:
            raise ServiceUnavailable(f"the journal {self._path}", says="cannot be written") from error

    def settle(self, mounted: Collection[str]) -> None:
        """Remove the last line if it is incomplete or never took effect.

        Args:
            mounted: the mount points in the table.

        Raises:
            ServiceUnavailable: it cannot be read or written.
        """
        try:
            with self._path.open("r+b", buffering=0) as file:
                start = max(0, file.seek(0, os.SEEK_END) - _TAIL)
                file.seek(start)
                tail = file.read()
                whole = tail[: tail.rfind(b"\n") + 1]
                last = whole[whole[:-1].rfind(b"\n") + 1 :]
                kept = len(whole) - (0 if _took_effect(last, mounted) else len(last))
                if kept != len(tail):
                    file.truncate(start + kept)
        except FileNotFoundError:
            return
        except OSError as error:
            raise ServiceUnavailable(f"the journal {self._path}", says="cannot be repaired") from error


def _took_effect(line: bytes, mounted: Collection[str]) -> bool:
    """Return whether the table reflects this line. An unrecognized line counts as reflected, so that it is kept."""
    try:
        entry = json.loads(line)
        call, mount_point = entry["call"], entry["mount_point"]
    except (ValueError, KeyError, TypeError):
        return True
    if call == MOUNT:
        return mount_point in mounted
    return mount_point not in mounted if call == UMOUNT else not mounted
