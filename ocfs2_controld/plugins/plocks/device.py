"""Reads requests from /dev/dlm_plock, and journals and writes the replies, so that the daemon may be killed anywhere.

The journal always has room for the decisions of all open requests, and for a snapshot. With n the size of that
snapshot, it grows to 4n slots. If it cannot, new locks are refused below 3n, so that unlocks and closes always fit.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from io import FileIO
from math import inf
from typing import Final

from libo2cb.errors import IoError
from libo2cb.wording import os_error_text
from ocfs2_controld.plugins.plocks.journal import Journal, JournalDamaged
from ocfs2_controld.plugins.plocks.manager import DECLINED, GRANTED, LockManager
from ocfs2_controld.plugins.plocks.quota import Quota
from ocfs2_controld.plugins.plocks.records import CLOSE, FLAGS_AT, Steps
from ocfs2_controld.plugins.plocks.table import LockTable

DEVICE: Final = "/dev/dlm_plock"
SPARE_SLOTS: Final = 8192
"""The size of an empty journal, in entries."""
MAX_READS: Final = 64
"""The most requests that are read between two checks of the journal's room."""
RETRY_SECONDS: Final = 1.0
"""The time between two attempts to grow the journal."""
CHECK_SECONDS: Final = 0.1
"""For how long a journal that was found intact, and the uid of a process, are trusted."""
UNKNOWN_USER: Final = -1
"""The uid that is charged for processes that have exited, and for NFS clients whose pid names no local process."""
_SLOTS_PER_READ: Final = 5  # the request, its decision, and three entries of a snapshot


def open_device() -> FileIO:
    """Open the kernel's device for calls that never block.

    Raises:
        IoError: it cannot be opened.
    """
    try:
        return FileIO(os.open(DEVICE, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC), "r+")
    except OSError as error:
        says = f"cannot be opened: {os_error_text(error)}"
        raise IoError(DEVICE, says=says, do="run this daemon as root, after modprobe dlm") from error


class _Users(dict[int, int]):
    """A cache of uids by pid. The kernel's request names only the pid."""

    def __missing__(self, pid: int) -> int:
        self[pid] = UNKNOWN_USER
        with suppress(OSError):
            self[pid] = os.stat(f"/proc/{pid}").st_uid  # noqa: PTH116 (pathlib would intern every pid)
        return self[pid]


class LockDevice:
    """The kernel's device for POSIX locks, with the table of the requests that were read from it.

    Args:
        file: the open device.
        journal: where the table is stored.

    Attributes:
        reads_allowed: how many requests may be read before the next `maintain`.
        drained: the last read found no request.
        next_check: when `check` is due.
        paused: `serve` reads nothing while this count is above zero.
        no_room: why the journal cannot grow; empty while it can.
    """

    def __init__(self, file: FileIO, journal: Journal) -> None:
        self._users = _Users()
        self.table = LockTable(Quota(self._users.__getitem__))
        self.reads_allowed = 0
        self.drained = False
        self.paused = 0
        self.no_room = ""
        self._file = file
        self._journal = journal
        self._max_slots = max(SPARE_SLOTS, journal.max_slots())
        self._shrink_below = 0
        self._compacted = 0  # entries after the last compaction; another one is useless until there are more
        self.next_check = self._grow_failed_at = -inf
        self.table.quota.fit_into((self._max_slots - SPARE_SLOTS // 2) // 3)

    def create(self) -> Steps:
        """Start with an empty journal.

        Raises:
            OSError: there is no room for it.
        """
        self._journal.discard()
        yield from self._journal.create(SPARE_SLOTS)

    def take_over(self) -> Steps:
        """Rebuild the table from the previous daemon's journal, and write the replies that it may have left unwritten.

        Raises:
            JournalMissing, JournalDamaged, OSError: its journal cannot be used.
        """
        try:
            yield from self.table.replay(self._journal.load())
        except (KeyError, ValueError) as error:
            raise JournalDamaged("has entries that contradict each other") from error
        yield from self.flush()
        self._grow(now=0.0)
        if self._journal.slots < self.table.snapshot_bound():
            raise OSError(self.no_room)
        yield from self._compact()

    def check(self, now: float) -> Steps:
        """Rewrite the journal from memory if somebody has removed or truncated it. Due at `next_check`."""
        self.next_check = now + CHECK_SECONDS
        self._users.clear()
        if not self._journal.is_intact():
            yield from self._journal.create(self._journal.slots, self.table.snapshot())
            yield from self.table.renumber()
            self._compacted = self._journal.used

    def may_read(self) -> bool:
        """Return whether a request may be read now."""
        return bool(self.reads_allowed) and not self.table.full and not self.paused

    def read_one(self, manager: LockManager, now: float, send: Callable[[], None] | None = None) -> bytes | None:
        """Read a request, and serve it if the fast path can. Otherwise return it, for `LockManager.handle_request`.

        `send` is called if records are due, and before the reply: another node waits for them.
        """
        raw = self._journal.read_request(self._file.readinto)
        self.drained = raw is None
        if raw is None:
            return None
        self.reads_allowed -= 1
        result = manager.try_fast_path(raw, now)
        self._journal.commit_request(granted=result == GRANTED)
        if result == DECLINED:
            return raw
        if manager.out.due and send:
            send()
        if result == GRANTED and not raw[FLAGS_AT] & CLOSE:
            self._file.write(raw)
        return None

    def serve(self, manager: LockManager, now: float) -> Steps:
        """Read and handle the kernel's requests, until there are none left or no more may be read."""
        self.drained = False
        while not self.drained and self.may_read():
            if raw := self.read_one(manager, now):
                yield from manager.handle_request(raw, now)
                yield from self.flush()
            yield

    def needs_maintenance(self) -> bool:
        """Return whether `maintain` is due."""
        return not self.reads_allowed or self.table.quota.total < self._shrink_below or bool(self.no_room)

    def flush(self) -> Steps:
        """Store the decisions in the journal, and then write their replies to the kernel."""
        table = self.table
        if table.entries:
            yield from self._journal.append(table.entries)
            table.entries.clear()
        for replies in table.writes:
            os.writev(self._file.fileno(), replies)
            yield
        table.writes.clear()

    def flush_grants(self) -> None:
        """Store and reply like `flush`, without yielding, for the few locks that one message has granted in lanes."""
        table = self.table
        for entry in table.entries:
            self._journal.append_one(entry)
            self._file.write(entry[2])
        table.entries.clear()
        table.writes.clear()

    def maintain(self, manager: LockManager, now: float) -> Steps:
        """Grow, compact or shrink the journal as needed, and set what may be read and granted until the next call."""
        journal, table, bound = self._journal, self.table, self.table.snapshot_bound()
        if journal.slots < 3 * bound + SPARE_SLOTS // 2:
            if now - self._grow_failed_at >= RETRY_SECONDS:
                self._grow(now)
        else:
            self.no_room = ""
        # See Journal.compact: where no snapshot fits beside the entries, none is reserved.
        reserved = table.count_undecided() + (bound if journal.slots >= 2 * bound + _SLOTS_PER_READ else 0)
        is_full = journal.slots - journal.used - reserved < _SLOTS_PER_READ and journal.used > self._compacted
        oversized = journal.slots > 2 * (4 * bound + SPARE_SLOTS)
        if is_full or oversized or manager.needs_snapshot:
            yield from self._compact()
            manager.needs_snapshot = False
        if oversized:
            journal.resize(4 * bound + SPARE_SLOTS)
            yield from manager.drop_idle_files()
        self._shrink_below = table.quota.total // 2 if journal.slots > SPARE_SLOTS else 0
        table.quota.room_for_locks = not self.no_room
        table.quota.room_for_splits = 2 * journal.slots >= 5 * bound + SPARE_SLOTS // 2
        self.reads_allowed = max(0, min(MAX_READS, (journal.slots - journal.used - reserved) // _SLOTS_PER_READ))

    def _grow(self, now: float) -> None:
        journal, bound = self._journal, self.table.snapshot_bound()
        needed = 3 * bound + SPARE_SLOTS // 2
        why = "it would take more than half of its file system"
        for slots in (4 * bound + SPARE_SLOTS, journal.slots + SPARE_SLOTS):
            if journal.slots < min(needed, self._max_slots):
                try:
                    journal.resize(min(slots, self._max_slots))
                except OSError as error:
                    why = os_error_text(error)
        self.no_room = "" if journal.slots >= needed else f"{journal.path} cannot grow: {why}"
        self._grow_failed_at = now if self.no_room else -inf

    def _compact(self) -> Steps:
        yield from self._journal.compact(self.table.snapshot())
        yield from self.table.renumber()
        self._compacted = self._journal.used
