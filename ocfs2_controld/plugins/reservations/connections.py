"""Tests whether this node's key is registered for its present connection to each disk, and keeps the answers.

A test is due before each join, on request, and when the kernel shows another connection. The migration of a guest
changes the connection without a trace, so the plugin also asks for one from time to time.
"""

from collections.abc import Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

from libo2cb.fence.scsi import doubts, nvme
from libo2cb.fence.scsi.disk import Connection, Disk, on_disks
from libo2cb.fence.scsi.rules import UNFENCE, Reading, Registration
from libo2cb.fence.scsi.sg import SAVE_KEYS
from libo2cb.kernel.disks import block
from libo2cb.status.reason import RebootHere
from libo2cb.threads import in_thread
from protocol.frozen import replace

MAX_FAILURES: Final = 3
"""Tests in a row that fail on a path that can be read, until status reports it."""


class _Test(NamedTuple):
    answer: Connection
    connection: object
    due: bool
    failure: str = ""
    failures: int = 0


def _connection(disk: Disk) -> object:
    return block.connection(disk.path) or Path(disk.path).exists(), disk.further, disk.mounted


class Connections:
    """Used by the plugin's one task. Only the commands to the disks run in threads."""

    def __init__(self, run_dir: Path) -> None:
        self._run_dir = run_dir
        self._tests: dict[str, _Test] = {}
        self._complaints: dict[str, str] = {}  # the errors with which disks have answered a registration
        self._host_keys: dict[str, tuple[set[str], int]] = {}
        self._join = 0.0

    @property
    def refused(self) -> bool:
        """Whether some disk does not know this node's connection."""
        return any(test.answer.refused for test in self._tests.values())

    def begin_pass(self, join: float, *, requested: bool, periodic: bool) -> None:
        """Have all disks tested again if a new join waits, on `ocfs2_ctl fence unfence`, or periodically."""
        if join > self._join or requested or periodic:
            self._tests = {path: test._replace(due=True) for path, test in self._tests.items()}
        self._join = max(join, self._join)
        if requested:
            self._complaints.clear()

    async def read(self, disks: Iterable[Disk], own: Registration) -> list[Reading]:
        """Read the disks, after the tests that are due. In this order a fence never passes for a lost connection."""
        results = await in_thread(partial(on_disks, partial(self._read, own=own), disks), "reservations")
        self._tests = {reading.disk: test for reading, test in results if test}
        return [reading for reading, _ in results]

    def are_settled(self, disks: Iterable[Disk]) -> bool:
        """Whether each disk has passed its last test, and the kernel still shows the same connection. Blocks."""
        return all(
            (test := self._tests.get(disk.path))
            and not (test.due or test.answer.refused or test.failure)
            and test.connection == _connection(disk)
            for disk in disks
        )

    def _read(self, disk: Disk, own: Registration) -> tuple[Reading, _Test | None]:
        if own.fenced or disk.path not in own.disks - (own.lost - own.blank):
            return self._with_earlier_host_key(doubts.read(disk, self._run_dir)), None
        old, connection = self._tests.get(disk.path), _connection(disk)
        # A refusal can pass by itself: multipathd registers a new path a moment after the kernel has found it.
        unsettled = old is None or old.answer.refused or old.failure or disk.path in own.blank
        if old and not unsettled and old.connection == connection and not old.due:
            reading = doubts.read(disk, self._run_dir)
            return reading, None if reading.error else old
        answer = disk.test_connection(own.key)
        reading = doubts.read(disk, self._run_dir)
        failure = answer.failure(reading)
        test = _Test(answer, connection, False, failure, (old.failures if old else 0) + 1 if failure else 0)
        reading = replace(reading, refused=answer.refused, confirmed=answer.confirms(reading), new_path=answer.new_path)
        return reading, None if reading.error else test

    def _with_earlier_host_key(self, reading: Reading) -> Reading:
        """Add to a reading the key that this node's NVMe host id had earlier, if it has none now.

        A clone must not take a host id over when its original is fenced, because that would undo the fence.
        """
        if reading.host_key is not None:
            self._host_keys[reading.disk] = nvme.host_ids(reading.disk), reading.host_key
        elif (earlier := self._host_keys.get(reading.disk)) and earlier[0] == nvme.host_ids(reading.disk):
            return replace(reading, host_key=earlier[1])
        return reading

    def note_registration(self, disk: Disk, complaint: str) -> None:
        """Note what `Disk.register` has returned. The next reading tests the new registration."""
        self._complaints[disk.path] = complaint
        self._tests.pop(disk.path, None)

    def faults(self) -> Iterator[tuple[str, str]]:
        """Why and what to do, for each disk that answers our registration, or the test of it, with an error."""
        for path, test in self._tests.items():
            if complaint := test.answer.complaint or self._complaints.get(path):
                why = f"{path} has registered this node's key, but may not have saved it: {complaint}"
                yield why, f"{SAVE_KEYS}; otherwise see the storage's log. Afterwards, on every node: {UNFENCE}"
            # Hyper-V's driver reports a reservation conflict as an error of the transport.
            elif test.failures >= MAX_FAILURES:
                why = f"the test of this node's connection to {path} keeps failing, so its key may not be valid there"
                yield (
                    f"{why}: {test.failure}",
                    RebootHere("see the storage's log; a reboot of this node registers it anew"),
                )
