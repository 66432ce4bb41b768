"""What an image may hold, given the ledger of its writers. Pure.

    W NUMBER BLOCK COUNT    a write is about to be sent; Z is for a request to write zeroes, and D for a discard
    F NUMBER...             these requests had completed before a flush that has now completed, or were forced
    END                     the image is closed

A block holds the number of the request that wrote it, 0 for zeroes, or GARBAGE.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

LEDGER_WORDS: Final = ("W ", "Z ", "D ", "F ", "END")


class Wrong(NamedTuple):
    """A block, the oldest content that it may have, and what it has."""

    block: int
    wanted: int
    found: int


class Expected:
    """Begins with an image of zeroes, or with these blocks.

    Attributes:
        flushed: how many writes have been flushed.
    """

    def __init__(self, blocks: Mapping[int, int] | None = None) -> None:
        self.flushed = 0
        self.restart(blocks or {})

    def restart(self, blocks: Mapping[int, int]) -> None:
        """Go on from what was read. That settles whether each request without a flush has reached the disk."""
        self._durable = {block: (number,) for block, number in blocks.items()}
        self._unflushed: dict[int, tuple[str, range]] = {}
        self._newest: dict[int, int] = {}

    def record(self, lines: Iterable[str]) -> None:
        """Take the next lines of the ledger. Other lines, such as errors, are skipped."""
        for kind, *words in (line.split() for line in lines if line.startswith(LEDGER_WORDS)):
            if kind == "F":
                for number in sorted(map(int, words)):
                    self._flush(number)
            elif words:
                number, first, count = map(int, words)
                self._unflushed[number] = kind, range(first, first + count)

    def _flush(self, number: int) -> None:
        kind, blocks = self._unflushed.pop(number)
        self.flushed += kind == "W"
        for block in self._not_overtaken(number, blocks):
            self._newest[block] = number
            if kind == "D":  # a disk may ignore it
                self._durable[block] = (*self._durable.get(block, ())[:1], 0)
            else:
                self._durable[block] = (number if kind == "W" else 0,)

    def _not_overtaken(self, number: int, blocks: range) -> list[int]:
        """A forced write is durable before an earlier request to the same block has been flushed."""
        return [block for block in blocks if self._newest.get(block, 0) < number]

    def wrong(self, found: Mapping[int, int]) -> list[Wrong]:
        """The blocks that hold neither what was flushed nor what was sent later. `found` leaves out those of zeroes."""
        allowed = {block: set(self._durable.get(block, (0,))) for block in (*found, *self._durable)}
        for number, (kind, blocks) in self._unflushed.items():
            for block in filter(allowed.__contains__, self._not_overtaken(number, blocks)):
                # qcow2 reuses a freed cluster before its tables are on the disk, so anything can show through.
                allowed[block].add(number if kind == "W" else found.get(block, 0))
        wrong = (block for block in sorted(allowed) if found.get(block, 0) not in allowed[block])
        return [Wrong(block, self._durable.get(block, (0,))[0], found.get(block, 0)) for block in wrong]


def lost_writes(wrong: Iterable[Wrong]) -> int:
    """How many flushed writes these blocks belong to."""
    return len({each.wanted for each in wrong} - {0})
