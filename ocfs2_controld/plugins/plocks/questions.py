"""The questions by which the lock manager learns what the device's records do not tell it. No I/O.

A step yields a question, and goes on once its `answer` is filled in (procfs.py). If that stays None, the kernel could
not be asked, and the step does what the record alone suggests. Questions arise only in rare cases, because an answer
takes some milliseconds, during which no POSIX lock of this node is served.
"""

from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

File: TypeAlias = tuple[int, int]
"""A file: the id of its lockspace, and its number there."""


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
    """The question of which locks the kernel lists for some files.

    With `pids`, only the locks of those processes are needed, which is much quicker.
    """

    files: frozenset[File]
    pids: frozenset[int] = frozenset()
    answer: dict[File, list[KernelLock]] | None = None


@dataclass(slots=True)
class IsSignalled:
    """The question of whether a signal has cancelled this pid's wait, and not lockd for an NFS client."""

    pid: int
    answer: bool | None = None


Question: TypeAlias = ListLocks | IsSignalled
