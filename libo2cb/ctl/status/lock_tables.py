"""Reads the waits for locks from debugfs, within a time limit. No daemon does that, and no volume is touched.

Only the DLM's own table is read. It exists for as long as its lockspace, and each resource is locked while it is shown.
The filesystems' tables are not safe. OCFS2's locking_state follows pointers to locks that may have been freed, and an
unmount frees its list before it removes the file. An open `glocks` of GFS2 holds a reference that an unmount waits for.
"""

import os
import threading
import time
from collections import deque
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Final

from libo2cb.status.facts import Facts
from libo2cb.status.lock_waits import NEXT_RESOURCE, LockWait, Table

SECONDS: Final = 1.3
"""The default time limit, which includes the counting of the locks."""
FIRST_TURN_SECONDS: Final = 3.0
"""How long the first piece of every table is waited for in any case. A starved machine must not miss a small table."""
NO_TIME: Final = "there was no time to read all locks; to allow more time: ocfs2_ctl status --lock-time 60"
NO_DEBUGFS: Final = "the DLM's debugfs is missing; if the kernel has it: mount -t debugfs debugfs /sys/kernel/debug"
NOT_ROOT: Final = "only root can read the lock tables"
_CHUNK: Final = 1 << 15
_KERNEL_THREAD: Final = 0x200000


def with_waits(facts: Facts, seconds: float, root: Path = Path("/")) -> Facts:
    """Add the waits in this node's running lockspaces. A stopped one has a better explanation for them."""
    if facts.ocfs2 is None or not (local := facts.ocfs2.local):
        return facts
    groups = (group for group in facts.groups if group.here and group.state == "running")
    tables = [Table(it.fs, local, tuple(x.number for x in it.members if x.number != local)) for it in groups]
    reader, deadline = _Reader(root, tables), time.monotonic() + seconds
    thread = threading.Thread(target=reader.run, args=(deadline,), daemon=True)
    thread.start()
    reader.has_begun_all.wait(FIRST_TURN_SECONDS)
    thread.join(deadline - time.monotonic())
    return replace(facts, lock_tables=tuple(reader.unread.items()), lock_waits=tuple(reader.waits))


class _Reader:
    """Reads the tables in turns, so that a large one leaves time for the others. It may be abandoned at any point.

    Attributes:
        unread: for each lockspace, why its table has not been read to the end; empty once it has.
    """

    def __init__(self, root: Path, tables: Sequence[Table]) -> None:
        self.waits: list[LockWait] = []
        self.unread = {table.lockspace: NO_TIME for table in tables}
        self.has_begun_all = threading.Event()
        self._root, self._tables = root, tables

    def run(self, deadline: float) -> None:
        turns = deque(turn for turn in map(self._read, self._tables) if next(turn, False))
        self.has_begun_all.set()
        while turns and time.monotonic() < deadline:
            if next(turn := turns.popleft(), False):
                turns.append(turn)

    def _read(self, table: Table) -> Iterator[bool]:
        path, why = self._root / f"sys/kernel/debug/dlm/{table.lockspace}_all", ""
        try:
            with path.open("rb") as file:
                text = b"\n"
                while len(chunk := file.read(_CHUNK)) == _CHUNK:
                    whole, mark, rest = (text + chunk).rpartition(NEXT_RESOURCE)
                    self._take(table, whole)
                    text = mark + rest
                    yield True
                self._take(table, text + chunk)
        except OSError as error:
            why = f"{path} cannot be read: {error.strerror}"
            if isinstance(error, PermissionError) and os.geteuid() != 0:
                why = NOT_ROOT
            elif not os.path.lexists(path.parent):
                why = NO_DEBUGFS
        self.unread[table.lockspace] = why

    def _take(self, table: Table, text: bytes) -> None:
        self.waits.extend(with_process(wait, self._root) for wait in table.waits(text, time.monotonic()))


def with_process(wait: LockWait, root: Path = Path("/")) -> LockWait:
    """Name the waiting process, unless it is another user's, or a kernel thread that has asked for GFS2."""
    task = root / f"proc/{wait.pid}"
    with suppress(OSError, ValueError, IndexError):
        if wait.pid and os.geteuid() in {0, task.stat().st_uid}:
            # Not its command line: reading that needs a lock which a process that hangs in a page fault holds.
            name, _, fields = os.fsdecode((task / "stat").read_bytes()).partition("(")[2].rpartition(")")
            if not int(fields.split()[6]) & _KERNEL_THREAD:
                process = (task / "status").read_bytes().partition(b"\nTgid:")[2].split()[0]  # the DLM has the thread
                return wait.by(int(process), name)
    return wait._replace(pid=None)
