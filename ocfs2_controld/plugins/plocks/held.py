"""The locks that this node's processes hold on one file, with the semantics of POSIX.

Each owner's ranges are sorted lists, searched by bisection. A conflict check visits the first few owners one by one.
Further owners are found through an interval tree. An owner with very many ranges leaves the tree and is visited like
the first few, so that no single call, such as a close, has to update the tree more than MAX_INDEXED times.
"""

from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from ocfs2_controld.plugins.plocks import spans
from ocfs2_controld.plugins.plocks.interval_tree import IntervalTree
from ocfs2_controld.plugins.plocks.quota import Usage
from ocfs2_controld.plugins.plocks.spans import Spans
from protocol.plocks import LAST_BYTE

MAX_UNINDEXED: Final = 16
"""The number of a file's owners from which on the interval tree pays off."""
MAX_INDEXED: Final = 128
"""The most ranges that one owner has in the interval tree."""
MAX_COMPARED: Final = 16
"""The most owners of a file that the search for a deadlock visits one by one."""
REMOTE: Final = -1
"""The owner that stands for any owner on another node."""


class HeldLock(NamedTuple):
    """A lock on one range of a file. Its owner is the kernel's identifier of a process or of an open file."""

    start: int
    end: int
    exclusive: bool
    pid: int
    owner: int = REMOTE


class _Index(NamedTuple):
    """The interval trees of a file's read and write locks. They leave out the owners in `unindexed`."""

    reads: IntervalTree
    writes: IntervalTree
    unindexed: dict[int, None]


class FileLocks:
    """The locks on one file.

    Attributes:
        owners: for each owner its read ranges, write ranges, pid and uid.
    """

    __slots__ = ("_index", "_usage", "owners")

    def __init__(self, usage: Usage) -> None:
        self.owners: dict[int, tuple[Spans, Spans, int, int]] = {}
        self._usage = usage
        self._index: _Index | None = None

    def conflict(self, owner: int, start: int, end: int, exclusive: bool) -> HeldLock | None:
        """Return a lock of another owner that conflicts with this one."""
        others: Iterable[int] = self.owners
        if index := self._index:
            indexed = index.writes.find(start, end, owner)
            if indexed is None and exclusive:
                indexed = index.reads.find(start, end, owner)
            others = index.unindexed if indexed is None else (indexed,)
        for other in others:
            if other != owner:
                reads, writes, pid, _ = self.owners[other]
                written = spans.first(writes, start, end)
                read = spans.first(reads, start, end) if exclusive else None
                if found := (min(read, written) if read and written else read or written):
                    return HeldLock(*found, found is written, pid, other)
        return None

    def conflicts(self, owner: int, start: int, end: int, exclusive: bool) -> Iterator[HeldLock]:
        """Return a conflicting lock of each other owner. Of very many owners, return only one."""
        if len(self.owners) > MAX_COMPARED:
            yield from filter(None, (self.conflict(owner, start, end, exclusive),))
            return
        for other, (reads, writes, pid, _) in self.owners.items():
            written = spans.first(writes, start, end)
            if other != owner and (found := written or (exclusive and spans.first(reads, start, end))):
                yield HeldLock(*found, found is written, pid, other)

    def is_locked(self, start: int, end: int) -> bool:
        """Return whether any lock overlaps a range."""
        if self._index:
            return self.conflict(REMOTE, start, end, True) is not None
        for reads, writes, _, _ in self.owners.values():
            if spans.first(writes, start, end) or (reads and spans.first(reads, start, end)):
                return True
        return False

    def lock(self, owner: int, start: int, end: int, exclusive: bool, pid: int) -> None:
        """Set a lock. It replaces whatever its owner holds in that range."""
        if owner in self.owners:
            self._change(owner, start, end, exclusive)
            return
        usage = self._usage
        if not self.owners:
            usage.files += 1
        if self._index is None and len(self.owners) >= MAX_UNINDEXED:
            self._index = _Index(IntervalTree(), IntervalTree(), dict.fromkeys(self.owners))
        user = usage.quota.user_of(pid)
        self.owners[owner] = ([], [start, end + 1], pid, user) if exclusive else ([start, end + 1], [], pid, user)
        usage.held += 1
        usage.quota.charge(user, 1)
        if self._index:
            (self._index.writes if exclusive else self._index.reads).add(start, end, owner)

    def unlock(self, owner: int, start: int, end: int) -> None:
        """Remove what an owner holds in a range."""
        if owner in self.owners:
            self._change(owner, start, end, None)

    def held_by(self, owner: int, start: int, end: int) -> Spans:
        """Return the owner's ranges that overlap a range: first those for reading, then those for writing."""
        if (held := self.owners.get(owner)) is None:
            return []
        return spans.overlapping(held[0], start, end) + spans.overlapping(held[1], start, end)

    def splits(self, owner: int, start: int, end: int) -> bool:
        """Return whether unlocking this range would cut one of the owner's ranges in two."""
        return any(spans.covers(ranges, start - 1, end + 1) for ranges in self.owners.get(owner, ())[:2])

    def widened(self, start: int, end: int) -> tuple[int, int]:
        """Extend a range at both ends until it meets a lock."""
        free = [(0, LAST_BYTE)]
        if index := self._index:
            free += (index.reads.widened(start, end), index.writes.widened(start, end))
        for owner in index.unindexed if index else self.owners:
            free += [spans.widened(ranges, start, end) for ranges in self.owners[owner][:2] if ranges]
        return max(free)[0], min([high for _, high in free])

    def __iter__(self) -> Iterator[HeldLock]:
        for owner, (reads, writes, pid, _) in self.owners.items():
            for ranges in (reads, writes):
                yield from (HeldLock(*span, ranges is writes, pid, owner) for span in spans.each(ranges))

    def _change(self, owner: int, start: int, end: int, exclusive: bool | None) -> None:
        """Lock a range of an existing owner, or unlock it if `exclusive` is None."""
        reads, writes, _, user = self.owners[owner]
        before = len(reads) + len(writes)
        index = self._index and self._unindex(self._index, owner, start, end, before)
        if exclusive is not None:
            spans.add(writes if exclusive else reads, start, end)
        if reads and exclusive is not False:
            spans.remove(reads, start, end)
        if writes and not exclusive:
            spans.remove(writes, start, end)
        if index:
            self._reindex(index, owner, start - 1, end + 1, add=True)
        if not (added := (len(reads) + len(writes) - before) // 2):
            return
        usage = self._usage
        usage.held += added
        usage.quota.charge(user, added)
        if not reads and not writes:
            del self.owners[owner]
            if not self.owners:
                self._index = None
                usage.files -= 1
            elif self._index:
                self._index.unindexed.pop(owner, None)

    def _unindex(self, index: _Index, owner: int, start: int, end: int, boundaries: int) -> _Index | None:
        """Take the ranges that are about to change out of the trees. Return the index if they are to be put back."""
        if owner in index.unindexed:
            return None
        if boundaries >= 2 * MAX_INDEXED:
            self._reindex(index, owner, 0, LAST_BYTE, add=False)
            index.unindexed[owner] = None
            return None
        self._reindex(index, owner, start - 1, end + 1, add=False)
        return index

    def _reindex(self, index: _Index, owner: int, start: int, end: int, *, add: bool) -> None:
        """Add the owner's ranges that overlap a range to the trees, or remove them."""
        reads, writes, _, _ = self.owners[owner]
        for tree, ranges in ((index.reads, reads), (index.writes, writes)):
            for first, last in spans.each(spans.overlapping(ranges, start, end)):
                if add:
                    tree.add(first, last, owner)
                else:
                    tree.remove(first, owner)
