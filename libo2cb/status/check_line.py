"""One line of the check."""

from enum import StrEnum
from typing import Final

from libo2cb.wording import one_line
from protocol.frozen import frozen

EXIT_FAILED: Final = 2


class Grade(StrEnum):
    """A line's result, as JSON has it. Only WRONG changes the exit code."""

    FINE = "fine"
    NOTE = "note"
    SKIPPED = "skipped"
    WRONG = "wrong"


_SHOWN: Final = {Grade.FINE: "ok", Grade.WRONG: "FAIL"}


@frozen
class CheckLine:
    """The result of checking one thing.

    Attributes:
        topic: one word, for programs too.
        do: what to type, or to change.
    """

    grade: Grade
    topic: str
    what: str
    do: str = ""

    def __str__(self) -> str:
        word = _SHOWN.get(self.grade, self.grade)
        return f"{word:8}{self.topic:9}{one_line(self.what)}" + (f"; do: {one_line(self.do)}" if self.do else "")


def passed(topic: str, what: str) -> CheckLine:
    """A line for something that was verified."""
    return CheckLine(Grade.FINE, topic, what)


def note(topic: str, what: str, do: str = "") -> CheckLine:
    """A line for something that may be intended, but is worth knowing."""
    return CheckLine(Grade.NOTE, topic, what, do)


def skipped(topic: str, why: str, do: str = "") -> CheckLine:
    """A line for something that could not be checked."""
    return CheckLine(Grade.SKIPPED, topic, why, do)


def failed(topic: str, what: str, do: str) -> CheckLine:
    """A line for something that has to be fixed."""
    return CheckLine(Grade.WRONG, topic, what, do)
