"""Finds in the kernel's log the devices that have refused writes, as a full thin pool does. Pure.

The kernel drops such pages, and tells each open file only once. So a guest that is resumed sees its next flush succeed.
Newer kernels often log nothing for the filesystem, and only the device below it shows the error. That message does not
say whose data it was, so every volume on the device counts as affected.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final, NamedTuple

_REFUSALS: Final = (
    # Not the errors of a path, which are retried, nor a reservation conflict, which is a fence or its test.
    re.compile(r"critical (?:space allocation|target|medium) error, dev (\S+), sector \d+ op 0x1:"),
    re.compile(r"device-mapper: thin: (\S+): switching pool to out-of-data-space \(error IO\)"),
    re.compile(r"JBD2: Detected IO errors (?:\S+ )?while flushing file data on (\S+)-\d+$"),
    re.compile(r"Buffer I/O error on dev (\S+), logical block \d+, lost async page write"),
)
_NVME_PATH: Final = re.compile(r"(?<=^nvme)(\d+)c\d+")
_JOIN: Final = re.compile(r"dlm: (.*): joining the lockspace ")


class Refusal(NamedTuple):
    """A message: its number in the kernel's log, when it was read, and its text."""

    number: int
    at: float
    text: str


@dataclass(slots=True)
class RefusalLog:
    """Follows the kernel's messages. To read one again, as the next daemon does, changes nothing.

    Attributes:
        refusals: the last one of each device, by its name or its "MAJOR:MINOR".
        settled: for each lockspace, the number of the last message before its mount or its waiver.
    """

    refusals: dict[str, Refusal] = field(default_factory=dict)
    settled: dict[str, int] = field(default_factory=dict)

    def read(self, number: int, line: str, now: float) -> None:
        """Take in one message."""
        if found := next(filter(None, (pattern.match(line) for pattern in _REFUSALS)), None):
            device = _NVME_PATH.sub(r"\1", found[1])
            if device not in self.refusals or number > self.refusals[device].number:
                self.refusals[device] = Refusal(number, now, line)
        elif self.refusals and (found := _JOIN.match(line)):
            self._settle(found[1], number)

    def waive(self, lockspace: str) -> None:
        """Forget the refusals so far, for this volume only."""
        self._settle(lockspace, max((it.number for it in self.refusals.values()), default=0))

    def refusal(self, lockspace: str, devices: Iterable[str]) -> Refusal | None:
        """The last refused write that concerns a volume on these devices."""
        last = max((self.refusals[it] for it in devices if it in self.refusals), default=None)
        return last if last and last.number > self.settled.get(lockspace, 0) else None

    def _settle(self, lockspace: str, number: int) -> None:
        self.settled[lockspace] = max(number, self.settled.get(lockspace, 0))
