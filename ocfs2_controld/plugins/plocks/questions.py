"""What the lock manager has to know beyond the device's records. No I/O.

A step yields a question, and goes on once its `answer` is filled in (procfs.py). If that stays None, the kernel could
not be asked, and the step does what the record alone suggests. Questions arise only in rare cases, because an answer
takes some milliseconds, during which no POSIX lock of this node is served.
"""

from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

File: TypeAlias = tuple[int, int]
"""The lockspace's id, and the file's number."""


class KernelLock(NamedTuple):
    """A lock in the kernel's own list. A process enters it there when it runs again after our reply."""

    start: int
    end: int
    exclusive: bool
    pid: int
    is_ofd: bool = False

    def overlaps(self, start: int, end: int) -> bool:
        """Return whether it has a byte of this range."""
        return self.start <= end and start <= self.end


@dataclass(slots=True)
class ListLocks:
    """Which locks does the kernel list for these files? With `pids`, only theirs are needed, which is much quicker."""

    files: frozenset[File]
    pids: frozenset[int] = frozenset()
    answer: dict[File, list[KernelLock]] | None = None


@dataclass(slots=True)
class IsSignalled:
    """Is the wait of this pid cancelled by a signal, and not by lockd for an NFS client?"""

    pid: int
    answer: bool | None = None


Question: TypeAlias = ListLocks | IsSignalled
