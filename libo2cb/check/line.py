"""One line of the check."""

from enum import StrEnum
from typing import Final

from libo2cb.wording import one_line
from protocol.frozen import frozen

EXIT_WRONG: Final = 2


class Grade(StrEnum):
    """A line's first word. Only WRONG changes the exit code."""

    FINE = "fine"
    NOTE = "note"
    SKIPPED = "skipped"
    WRONG = "wrong"


@frozen
class CheckLine:
    """What was found of one thing.

    Attributes:
        grade: how good it is.
        topic: one word, for programs too.
        what: the finding.
        do: what to type, or to change.
    """

    grade: Grade
    topic: str
    what: str
    do: str = ""

    def __str__(self) -> str:
        word = self.grade.upper() if self.grade is Grade.WRONG else self.grade
        return f"{word:8}{self.topic:9}{one_line(self.what)}" + (f"; do: {one_line(self.do)}" if self.do else "")


def fine(topic: str, what: str) -> CheckLine:
    """Nothing is against it."""
    return CheckLine(Grade.FINE, topic, what)


def note(topic: str, what: str, do: str = "") -> CheckLine:
    """It may be meant, and should be known."""
    return CheckLine(Grade.NOTE, topic, what, do)


def skipped(topic: str, why: str, do: str = "") -> CheckLine:
    """It could not be looked at."""
    return CheckLine(Grade.SKIPPED, topic, why, do)


def wrong(topic: str, what: str, do: str) -> CheckLine:
    """It has to be mended."""
    return CheckLine(Grade.WRONG, topic, what, do)
