"""Finds in the kernel's log the devices that have refused writes, as a full thin pool does. Pure.

The kernel drops such pages, and tells each open file only once. So a guest that is resumed sees its next flush succeed.
Newer kernels often log nothing for the filesystem, and only the device below it shows the error. That message does not
say whose data it was, so every volume on the device counts as affected.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from libo2cb.kernel.log_prefixes import DLM

_REFUSALS: Final = (
    # Not the errors of a path, which are retried, nor a reservation conflict, which is a fence or its test.
    re.compile(r"critical (?:space allocation|target|medium) error, dev (\S+), sector \d+ op 0x1:"),
    re.compile(r"device-mapper: thin: (\S+): switching pool to out-of-data-space \(error IO\)"),
    re.compile(r"JBD2: Detected IO errors (?:\S+ )?while flushing file data on (\S+)-\d+$"),
    re.compile(r"Buffer I/O error on dev (\S+), logical block \d+, lost async page write"),
)
_NO_SPACE: Final = re.compile(r"critical space allocation error, dev (\S+), ")
_POOL_MODE: Final = re.compile(r"device-mapper: thin: (\S+): switching pool to (out-of-data-space|write) ")
_STILL: Final = 1 << 64
"""The number that is stored for a message while a thin pool on this node is full, since it logs that only once."""
_NVME_PATH: Final = re.compile(r"(?<=^nvme)(\d+)c\d+")
_JOIN: Final = re.compile(rf"{DLM}joining the lockspace ")


class Refusal(NamedTuple):
    """A message about a refused write: its number in the kernel's log, when it was read, and its text."""

    number: int
    at: float
    text: str


@dataclass(slots=True)
class RefusalLog:
    """Follows the kernel's log for refused writes. To read a message again, as the next daemon does, changes nothing.

    Attributes:
        refusals: the last one of each device, by its name or its "MAJOR:MINOR".
        settled: for each lockspace, the number of the last message before its mount or its waiver.
        no_space: for each device, the number of the last message that reports a lack of space.
        space_settled: like `settled`, for those. A waiver after the abort of a journal does not count.
    """

    refusals: dict[str, Refusal] = field(default_factory=dict)
    settled: dict[str, int] = field(default_factory=dict)
    no_space: dict[str, int] = field(default_factory=dict)
    space_settled: dict[str, int] = field(default_factory=dict)

    def read(self, number: int, line: str, now: float) -> None:
        """Take in one message of the kernel's log."""
        if found := _NO_SPACE.match(line):
            self.no_space[_NVME_PATH.sub(r"\1", found[1])] = number
        elif (found := _POOL_MODE.match(line)) and (found[2] != "write" or found[1] in self.no_space):
            self.no_space[found[1]] = number if found[2] == "write" else _STILL
        if found := next(filter(None, (pattern.match(line) for pattern in _REFUSALS)), None):
            device = _NVME_PATH.sub(r"\1", found[1])
            if device not in self.refusals or number > self.refusals[device].number:
                self.refusals[device] = Refusal(number, now, line)
        elif (self.refusals or self.no_space) and (found := _JOIN.match(line)):
            _settle(self.settled, found["name"], number)
            _settle(self.space_settled, found["name"], number)

    def waive(self, lockspace: str, *, aborted: bool) -> None:
        """Forget the refusals so far, for this volume only. `aborted` says whether its journal has been aborted."""
        _settle(self.settled, lockspace, max((it.number for it in self.refusals.values()), default=0))
        if not aborted:  # or else the waiver would get this node fenced
            _settle(self.space_settled, lockspace, max(set(self.no_space.values()) - {_STILL}, default=0))

    def lacks_space(self, lockspace: str, devices: Iterable[str]) -> bool:
        """Whether a lack of space has been reported for a volume on these devices."""
        return any(self.no_space.get(it, 0) > self.space_settled.get(lockspace, 0) for it in devices)

    def refusal(self, lockspace: str, devices: Iterable[str]) -> Refusal | None:
        """The last refused write that concerns a volume on these devices."""
        last = max((self.refusals[it] for it in devices if it in self.refusals), default=None)
        return last if last and last.number > self.settled.get(lockspace, 0) else None


def _settle(settled: dict[str, int], lockspace: str, number: int) -> None:
    settled[lockspace] = max(number, settled.get(lockspace, 0))
