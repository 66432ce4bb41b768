"""Sets of bytes of a file. A range is given by its first and its last byte, as the kernel does."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import TypeAlias

from protocol.plocks import LAST_BYTE

Spans: TypeAlias = list[int]
"""Ascending: the first byte of a span, the first byte after it, the first of the next, and so on."""


def add(spans: Spans, start: int, end: int) -> None:
    """Add a range; spans that it touches become one."""
    low, high = bisect_left(spans, start), bisect_right(spans, end + 1)
    spans[low:high] = (start, end + 1)[low & 1 : 2 - (high & 1)]


def remove(spans: Spans, start: int, end: int) -> None:
    """Take a range out."""
    low, high = bisect_left(spans, start), bisect_right(spans, end + 1)
    spans[low:high] = (start, end + 1)[1 - (low & 1) : 1 + (high & 1)]


def covers(spans: Spans, start: int, end: int) -> bool:
    """Whether all of a range is in the set."""
    at = bisect_right(spans, start)
    return at & 1 == 1 and spans[at] > end


def first(spans: Spans, start: int, end: int) -> tuple[int, int] | None:
    """The first span that has a byte of a range."""
    at = bisect_right(spans, start) & ~1
    return (spans[at], spans[at + 1] - 1) if at < len(spans) and spans[at] <= end else None


def widened(spans: Spans, start: int, end: int) -> tuple[int, int]:
    """A range, grown at both ends until it meets the set."""
    low, high = bisect_left(spans, start), bisect_right(spans, end + 1)
    return (
        start if low & 1 else spans[low - 1] if low else 0,
        end if high & 1 else spans[high] - 1 if high < len(spans) else LAST_BYTE,
    )


def each(spans: Spans) -> Iterator[tuple[int, int]]:
    """All spans, in order."""
    return ((spans[at], spans[at + 1] - 1) for at in range(0, len(spans), 2))


class OwnerIndex:
    """Which owners have each byte."""

    def __init__(self) -> None:
        self._starts = [0]
        self._owners: list[set[int]] = [set()]

    def mark(self, owner: int, start: int, end: int, *, has: bool) -> None:
        """Note that an owner has a range, or has it no more."""
        low, high = self._split(start), self._split(end + 1)
        for owners in self._owners[low:high]:
            (owners.add if has else owners.discard)(owner)
        for at in range(high, max(low, 1) - 1, -1):
            if self._owners[at] == self._owners[at - 1]:
                del self._starts[at], self._owners[at]

    def within(self, start: int, end: int) -> Iterator[int]:
        """Owners of bytes of a range; one may come several times."""
        for at in range(bisect_right(self._starts, start) - 1, bisect_right(self._starts, end)):
            yield from self._owners[at]

    def _split(self, byte: int) -> int:
        at = bisect_left(self._starts, byte)
        if at == len(self._starts) or self._starts[at] != byte:
            self._starts.insert(at, byte)
            self._owners.insert(at, set(self._owners[at - 1]))
        return at
