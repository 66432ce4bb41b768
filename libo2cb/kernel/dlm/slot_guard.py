"""Applies the rule of slots.py to the GFS2 lockspaces of this node: reads its inputs, and stores its result.

The next daemon may find the kernel's log overwritten, and a file in /run can be lost. So the result is stored in the
kernel, as the `weight` of this node's own member entry, and ends with that entry. fs/dlm reads a weight only during the
write of a START, and uses it only for a new member. It is the default again during every such write.
"""

import re
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from errno import EUCLEAN
from functools import partial
from typing import Final

from libo2cb.errors import KernelRefusal, Kind, NotThere
from libo2cb.kernel.dlm import slots
from libo2cb.kernel.dlm.calls import CLUSTER, COMMS, GFS2, LOCKSPACES, SPACES, Calls
from libo2cb.kernel.dlm.slots import Slots
from libo2cb.kernel.tree import path_to

_DEFAULT: Final = "1"
_DOUBTFUL: Final = "2"
_HELD: Final = "3"
"""The weights. Later releases read them too."""


def gfs2_table(calls: Calls, lockspace: str) -> str:
    """Return the name of a lockspace's directory in /sys/fs/gfs2; empty if it does not belong to GFS2."""
    name = lockspace.replace("!", "_")  # the two escape "/" differently
    return next((x for x in calls.directories(*GFS2) if x.partition(":")[2].replace("!", "_") == name), "")


class SlotGuard:
    """Follows the calls on the lockspaces. Only `logged` and `is_held` never block, and may come from any thread.

    Args:
        calls: the primitive calls.
        read_log: passes the kernel's new log lines to `logged`.

    Attributes:
        known: by lockspace of GFS2.
    """

    def __init__(self, calls: Calls, read_log: Callable[[], None]) -> None:
        self.known: dict[str, Slots] = {}
        self._calls = calls
        self._read_log = read_log
        self._lock = threading.Lock()
        self._local = ""

    def take_over(self) -> None:
        """Find what an earlier daemon has stored. Call it before the log is read."""
        for name in self._calls.directories(*LOCKSPACES) if self._calls.directories(*GFS2) else ():
            if gfs2_table(self._calls, name):
                entry = self._own_entry(name)
                weight = self._calls.read(*entry, "weight") if entry else _DEFAULT
                self.known[name] = Slots(erased=weight in {_DOUBTFUL, _HELD}, held=weight == _HELD)

    def created(self, lockspace: str) -> None:
        """Follow a new lockspace if it belongs to GFS2."""
        self.ended(lockspace)
        if gfs2_table(self._calls, lockspace):
            self.known[lockspace], self._local = Slots(), ""

    def ended(self, lockspace: str) -> None:
        """Forget a lockspace."""
        with self._lock:
            self.known.pop(lockspace, None)

    def is_held(self, lockspace: str) -> bool:
        """Return whether it must not start."""
        return self.known.get(lockspace, Slots()).held

    def logged(self, lines: Iterable[str]) -> None:
        """Take in the kernel's new messages."""
        for line in lines if self.known else ():
            self._apply(slots.lockspace_of(line), partial(slots.logged, line=line))

    def linked(self, lockspace: str, node: int) -> None:
        """Note a new member."""
        self._apply(lockspace, partial(slots.linked, node=node))

    def failed(self, lockspace: str, node: int) -> None:
        """Judge a member that has not left cleanly. Call it before the rmdir, which hides it from a successor."""
        if lockspace in self.known:
            self._apply(lockspace, partial(slots.failed, node=node, lists_journals=self._lists_journals(lockspace)))
            self._store(lockspace)

    @contextmanager
    def stopping(self, lockspace: str) -> Iterator[None]:
        """Enclose the write of a STOP, which clears recover_status. No error in here holds the STOP up."""
        if lockspace not in self.known:
            yield
            return
        self._read_log()  # what it has so far must not undo the newer reading
        with suppress(KernelRefusal):
            status = int(self._calls.read(*LOCKSPACES, lockspace, "recover_status"), 16)
            self._apply(lockspace, partial(slots.observed, status=status))
            self._store(lockspace)
        yield
        self._read_log()  # the kernel logs where its recovery has ended before it lets the write return
        self._apply(lockspace, slots.stopped)
        with suppress(KernelRefusal):
            self._store(lockspace)

    @contextmanager
    def starting(self, lockspace: str) -> Iterator[None]:
        """Enclose the write of a START.

        Raises:
            KernelRefusal: EUCLEAN if the lockspace is held.
        """
        if lockspace not in self.known:
            yield
            return
        if self.is_held(lockspace):
            path, why = path_to("write", *LOCKSPACES, lockspace, "control"), "GFS2 would skip a failed node's journal"
            raise KernelRefusal("write", path, EUCLEAN, kind=Kind.REGION, why=why)
        self._set("1", *CLUSTER, "log_info")  # somebody may have turned it off
        self._set_weight(lockspace, _DEFAULT)
        self._apply(lockspace, slots.started)
        try:
            yield
        finally:
            with suppress(KernelRefusal):  # without a service manager, the end of this daemon is a STOP
                self._store(lockspace)

    def _apply(self, lockspace: str, change: Callable[[Slots], Slots]) -> None:
        with self._lock:
            if lockspace in self.known:
                self.known[lockspace] = change(self.known[lockspace])

    def _lists_journals(self, lockspace: str) -> bool:
        """A GFS2 that waits to mount tells nobody. The first mounter, which a STOP does not block, replays them all."""
        with suppress(KernelRefusal):
            table = gfs2_table(self._calls, lockspace)
            waits = re.search(r"^No Journal ID: +1$", self._calls.read(*GFS2, table, "status"), re.MULTILINE)
            return not waits and self._calls.read(*GFS2, table, "lock_module", "block") != "0"
        return True

    def _store(self, lockspace: str) -> None:
        known = self.known[lockspace]
        self._set_weight(lockspace, _HELD if known.held else _DOUBTFUL if known.doubtful else _DEFAULT)

    def _set_weight(self, lockspace: str, weight: str) -> None:
        if entry := self._own_entry(lockspace):
            self._set(weight, *entry, "weight")

    def _set(self, value: str, *attribute: str) -> None:
        if self._calls.read(*attribute) != value:
            self._calls.write(value, *attribute)

    def _own_entry(self, lockspace: str) -> tuple[str, ...]:
        """Return the path of this node's member entry; empty if there is none."""
        members = self._calls.directories(*SPACES, lockspace, "nodes")
        # Remembered, because the directory of the nodes can be locked for a minute while one of them is removed.
        self._local = self._local or next(filter(self._is_local, members), "")
        return (*SPACES, lockspace, "nodes", self._local) if self._local in members else ()

    def _is_local(self, node: str) -> bool:
        with suppress(NotThere):
            return self._calls.read(*COMMS, node, "local") != "0"
        return False
