"""The state of OCFS2 volumes, as the kernel's log shows it. Pure.

debugfs has most of this in fs_state, but that file must never be opened. It exists while the volume is still without a
journal, and opening it then is a NULL dereference that panics the node (seen on Linux 6.12). A reader cannot rule out
that the volume is being mounted again just as it opens the file.
"""

import re
from collections.abc import Iterable, Mapping
from typing import Final

from libo2cb.kernel.log_prefixes import DLM
from ocfs2_controld.plugins.health.sample import Disk, Filesystem, ReplayFailure

_JOURNAL_ABORT: Final = re.compile(r"Aborting journal on device (\S+)-\d+\.")
_ERROR: Final = re.compile(r"OCFS2: ERROR \(device (\S+)\): ")
_FAILED_WRITE: Final = re.compile(
    rf"{_ERROR.pattern}\w+: (?:JBD2 has aborted our journal|A previous attempt to write this buffer head failed)"
)
_MOUNT_OR_UNMOUNT: Final = re.compile(r"ocfs2: (?:Mounting|Unmounting) device \((\d+),(\d+)\)")
_REPLAY: Final = re.compile(r"ocfs2: (Begin|End) replay journal \(node (\d+), slot (\d+)\) on device \((\d+),(\d+)\)")
_REPLAY_ERROR: Final = re.compile(
    r"\(ocfs2rec[-0-9A-F]*,\d+,\d+\):\w+:\d+ ERROR: Error -(\d+) recovering node (\d+) on device \((\d+),(\d+)\)!"
)
_GIVEN_UP: Final = re.compile(r"\(ocfs2rec-([0-9A-F]+),\d+,\d+\):ocfs2_super_lock:\d+ ERROR")
"""The error after which the recovery thread exits without a replay. Its name has the start of the volume's UUID."""
_JOIN: Final = re.compile(rf"{DLM}joining the lockspace ")


def corrupt_device(line: str) -> str:
    """The device on which a line reports corruption, or "". OCFS2 reports some failed writes in the same form."""
    found = _ERROR.match(line)
    return found[1] if found and not _FAILED_WRITE.match(line) else ""


class Ocfs2Log:
    """Follows the kernel's log for aborted journals, errors and replays of OCFS2.

    Some messages name a device as "MAJOR:MINOR", and others as, for example, "dm-0".
    """

    def __init__(self) -> None:
        self._lines = 0
        self._aborted: dict[str, int] = {}
        self._errors: dict[str, int] = {}
        self._mounted: dict[str, int] = {}
        self._replaying: dict[str, int] = {}
        self._failures: dict[str, ReplayFailure] = {}
        self._replays: list[tuple[str, int]] = []
        self._given_up: set[str] = set()

    def read(self, line: str) -> None:
        """Take in one message of the kernel's log."""
        self._lines += 1
        if found := _JOURNAL_ABORT.match(line):
            self._aborted[found[1]] = self._lines
        elif found := _ERROR.match(line):
            (self._errors if corrupt_device(line) else self._aborted)[found[1]] = self._lines
        elif found := _MOUNT_OR_UNMOUNT.match(line):
            device = f"{found[1]}:{found[2]}"
            self._mounted[device] = self._lines
            self._replaying.pop(device, None)
            self._failures.pop(device, None)
        elif found := _GIVEN_UP.match(line):
            self._given_up.add(found[1])
        elif self._given_up and (found := _JOIN.match(line)):
            self._given_up = {start for start in self._given_up if not found["name"].startswith(start)}
        elif found := _REPLAY_ERROR.match(line):
            device = f"{found[3]}:{found[4]}"
            self._replaying.pop(device, None)
            self._failures[device] = ReplayFailure(int(found[2]), int(found[1]), self._lines)
        elif found := _REPLAY.match(line):
            device = f"{found[4]}:{found[5]}"
            if found[1] == "Begin":  # a volume has one recovery thread
                self._replaying[device] = int(found[2])
            else:
                self._replaying.pop(device, None)
                self._failures.pop(device, None)
                self._replays.append((device, int(found[3])))

    def take_replays(self) -> list[tuple[str, int]]:
        """Device and slot of each replay that has ended since the last call."""
        replays, self._replays = self._replays, []
        return replays

    def has_given_up(self, lockspaces: Iterable[str]) -> bool:
        """Whether a recovery of one of these volumes has ended without a replay since it was mounted."""
        return any(name.startswith(start) for start in self._given_up for name in lockspaces)

    def aborted(self, disks: Mapping[str, Disk]) -> frozenset[str]:
        """Those of these devices whose journal was aborted after their last mount."""
        return frozenset(device for device, disk in disks.items() if self._since_mount(self._aborted, device, disk))

    def filesystem(self, device: str, disk: Disk | None) -> Filesystem:
        """The state of the volume on a device. `disk` is None if the device has been removed."""
        return Filesystem(
            device,
            recovering=(self._replaying[device],) if device in self._replaying else (),
            error=disk is not None and self._since_mount(self._errors, device, disk),
            replay_failure=self._failures.get(device),
        )

    def _since_mount(self, lines: Mapping[str, int], device: str, disk: Disk) -> bool:
        return lines.get(disk.name, 0) > self._mounted.get(device, 0)
