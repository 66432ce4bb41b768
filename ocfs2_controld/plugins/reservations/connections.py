"""Tests whether this node's key is registered for its present connection to each disk, and keeps the answers.

A test is due before each join, on request, and when the kernel shows another connection. The migration of a guest
changes the connection without a trace, so it is also repeated from time to time.
"""

import time
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final, NamedTuple

from libo2cb.fence.scsi.disk import SAVE_KEYS, Connection, Disk
from libo2cb.fence.scsi.rules import UNFENCE, Reading, Registration
from libo2cb.kernel import block
from libo2cb.threads import in_thread
from protocol.frozen import replace

TEST_SECONDS: Final = 60.0


class _Test(NamedTuple):
    answer: Connection
    connection: object
    expires: float


class Connections:
    """Used by the plugin's one task. Only the commands to the disks run in threads."""

    def __init__(self) -> None:
        self._tests: dict[str, _Test] = {}
        self._complaints: dict[str, str] = {}  # the errors with which disks have answered a registration
        self._join = 0.0

    @property
    def refused(self) -> bool:
        """Whether some disk does not know this node's connection."""
        return any(test.answer.refused for test in self._tests.values())

    def begin_pass(self, join: float, *, requested: bool) -> None:
        """Have all disks tested again if a new join waits, or on `ocfs2_ctl fence unfence`."""
        if join > self._join or requested:
            self._tests = {path: test._replace(expires=0.0) for path, test in self._tests.items()}
        self._join = max(join, self._join)
        if requested:
            self._complaints.clear()

    async def read(self, disks: Iterable[Disk], own: Registration) -> list[Reading]:
        """Read the disks, after the tests that are due. In this order a fence never passes for a lost connection."""
        results = await in_thread(lambda: [self._read(disk, own) for disk in disks], "reservations")
        self._tests = {reading.disk: test for reading, test in results if test}
        return [reading for reading, _ in results]

    def _read(self, disk: Disk, own: Registration) -> tuple[Reading, _Test | None]:
        if own.fenced or disk.path not in own.disks - own.lost:
            return disk.read(), None
        test, connection = self._tests.get(disk.path), block.connection(disk.path)
        # A refusal can pass by itself: multipathd registers a new path a moment after the kernel has found it.
        if test is None or test.answer.refused or test.connection != connection or test.expires <= time.monotonic():
            test = _Test(disk.test_connection(own.key), connection, time.monotonic() + TEST_SECONDS)
        reading = replace(disk.read(), refused=test.answer.refused)
        return reading, None if reading.error else test

    async def register(self, disk: Disk, key: int, reading: Reading) -> None:
        """See `Disk.register`. The next reading tests the result."""
        call = partial(disk.register, key, present=key in reading.keys, adopted=reading.refused)
        self._complaints[disk.path] = await in_thread(call, "reservations")
        self._tests.pop(disk.path, None)

    def faults(self) -> Iterator[tuple[str, str]]:
        """Why and what to do, for each disk that registers our key but answers with an error."""
        for path, test in self._tests.items():
            if complaint := test.answer.complaint or self._complaints.get(path):
                why = f"{path} has registered this node's key, but may not have saved it: {complaint}"
                yield why, f"{SAVE_KEYS}; otherwise see the storage's log. Afterwards, on every node: {UNFENCE}"
