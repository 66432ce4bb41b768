"""One thing that is the matter, and how bad it is."""

from enum import StrEnum

from protocol.frozen import frozen


class Verdict(StrEnum):
    """The first word of the status, most severe first."""

    FROZEN = "FROZEN"
    STOPPED = "STOPPED"
    ACTION = "ACTION"
    SILENT = "SILENT"
    CHANGING = "CHANGING"
    OK = "OK"


SEVERITY = list(Verdict)
EXITS = {
    Verdict.OK: 0,
    Verdict.CHANGING: 1,
    Verdict.ACTION: 2,
    Verdict.STOPPED: 2,
    Verdict.FROZEN: 2,
    Verdict.SILENT: 3,
}


@frozen
class Finding:
    """One thing that is the matter.

    Attributes:
        verdict: how bad.
        head: the sentence of line one, after the time.
        seconds: for how long; None when nobody knows.
        lines: key and text of what follows: why, do, at (the exact time), but, now, then, or a filesystem's name.
        group: UUID, when it is one group's.
        node: number, when it is one node's.
    """

    verdict: Verdict
    head: str
    seconds: float | None = None
    lines: tuple[tuple[str, str], ...] = ()
    group: str | None = None
    node: int | None = None

    def tells(self, text: str) -> bool:
        """Whether this is said in it."""
        return text in self.head or any(text in said for _, said in self.lines)
