"""Sets of bytes, stored as sorted lists of boundaries. A range includes its last byte, as in the kernel."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import TypeAlias

from protocol.plocks import LAST_BYTE

Spans: TypeAlias = list[int]
"""A set of bytes, as an ascending list: the first byte of a span, the first byte after it, and so on for each span."""


def add(spans: Spans, start: int, end: int) -> None:
    """Add a range, merging it with the spans that it touches."""
    low, high = bisect_left(spans, start), bisect_right(spans, end + 1)
    spans[low:high] = (start, end + 1)[low & 1 : 2 - (high & 1)]


def remove(spans: Spans, start: int, end: int) -> None:
    """Remove a range."""
    low, high = bisect_left(spans, start), bisect_right(spans, end + 1)
    spans[low:high] = (start, end + 1)[1 - (low & 1) : 1 + (high & 1)]


def covers(spans: Spans, start: int, end: int) -> bool:
    """Return whether the whole range is in the set."""
    at = bisect_right(spans, start)
    return at & 1 == 1 and spans[at] > end


def first(spans: Spans, start: int, end: int) -> tuple[int, int] | None:
    """Return the first span that overlaps a range."""
    at = bisect_right(spans, start) & ~1
    return (spans[at], spans[at + 1] - 1) if at < len(spans) and spans[at] <= end else None


def overlapping(spans: Spans, start: int, end: int) -> Spans:
    """Return a copy of the spans that overlap a range."""
    return spans[bisect_right(spans, start) & ~1 : (bisect_right(spans, end) + 1) & ~1]


def widened(spans: Spans, start: int, end: int) -> tuple[int, int]:
    """Extend a range at both ends until it meets the set."""
    low, high = bisect_left(spans, start), bisect_right(spans, end + 1)
    return (
        start if low & 1 else spans[low - 1] if low else 0,
        end if high & 1 else spans[high] - 1 if high < len(spans) else LAST_BYTE,
    )


def each(spans: Spans) -> Iterator[tuple[int, int]]:
    """Iterate over the spans in order."""
    return ((spans[at], spans[at + 1] - 1) for at in range(0, len(spans), 2))
