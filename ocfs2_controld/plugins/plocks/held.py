"""The locks that this node's processes hold on one file, by the rules of POSIX."""

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import Final, NamedTuple

from ocfs2_controld.plugins.plocks import spans
from ocfs2_controld.plugins.plocks.spans import OwnerIndex, Spans
from protocol.plocks import LAST_BYTE

FEW: Final = 16
"""Owners of a file that are looked through one by one. For more an index pays."""
STRANGER: Final = -1
"""An owner on another node."""


class HeldLock(NamedTuple):
    """One lock. Its owner is the kernel's name for a process, or for an open file."""

    start: int
    end: int
    exclusive: bool
    pid: int
    owner: int = STRANGER


class FileLocks:
    """The locks on one file.

    Attributes:
        owners: what each has locked for reading, what for writing, and its pid.
    """

    __slots__ = ("_index", "owners")

    def __init__(self) -> None:
        self.owners: dict[int, tuple[Spans, Spans, int]] = {}
        self._index: tuple[OwnerIndex, OwnerIndex] | None = None

    def conflict(self, owner: int, start: int, end: int, exclusive: bool) -> HeldLock | None:
        """A lock of another owner that forbids this one."""
        others: Iterable[int] = self.owners
        if self._index is not None:
            others = chain(self._index[1].within(start, end), self._index[0].within(start, end) if exclusive else ())
        for other in others:
            if other != owner:
                reads, writes, pid = self.owners[other]
                written = spans.first(writes, start, end)
                read = spans.first(reads, start, end) if exclusive else None
                if found := (min(read, written) if read and written else read or written):
                    return HeldLock(*found, found is written, pid, other)
        return None

    def lock(self, owner: int, start: int, end: int, exclusive: bool, pid: int) -> None:
        """Set a lock, in the place of whatever its owner has there."""
        if (had := self.owners.get(owner)) is None:
            self.owners[owner] = ([], [start, end + 1], pid) if exclusive else ([start, end + 1], [], pid)
        else:
            spans.add(had[1] if exclusive else had[0], start, end)
            spans.remove(had[0] if exclusive else had[1], start, end)
        if self._index is not None:
            self._index[exclusive].mark(owner, start, end, has=True)
            self._index[not exclusive].mark(owner, start, end, has=False)
        elif len(self.owners) > FEW:
            self._index = (OwnerIndex(), OwnerIndex())
            for held in self:
                self._index[held.exclusive].mark(held.owner, held.start, held.end, has=True)

    def unlock(self, owner: int, start: int, end: int) -> None:
        """Take away what an owner has in a range."""
        if (had := self.owners.get(owner)) is None:
            return
        reads, writes, _ = had
        if self._index is not None:
            for index, own in zip(self._index, (reads, writes), strict=True):
                at = start
                while at <= end and (span := spans.first(own, at, end)):
                    index.mark(owner, max(start, span[0]), min(end, span[1]), has=False)
                    at = span[1] + 1
        if reads:
            spans.remove(reads, start, end)
        if writes:
            spans.remove(writes, start, end)
        if not reads and not writes:
            del self.owners[owner]
            if not self.owners:
                self._index = None

    def around(self, start: int, end: int) -> tuple[int, int]:
        """A range, grown at both ends until it meets a lock."""
        low, high = 0, LAST_BYTE
        for had in self.owners.values():
            for own in had[:2]:
                free = spans.widened(own, start, end)
                low, high = max(low, free[0]), min(high, free[1])
        return low, high

    def count(self) -> int:
        """How many locks there are."""
        return sum(len(reads) + len(writes) for reads, writes, _ in self.owners.values()) // 2

    def __iter__(self) -> Iterator[HeldLock]:
        for owner, (reads, writes, pid) in self.owners.items():
            for own in (reads, writes):
                yield from (HeldLock(*span, own is writes, pid, owner) for span in spans.each(own))
