"""A problem that status reports, and its severity."""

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
    """One problem.

    Attributes:
        verdict: its severity.
        head: the sentence of line one, after the time.
        seconds: for how long; None if that is not known.
        lines: key and text of what follows: why, do, at (the exact time), but, now, then, or a filesystem's name.
        group: UUID, when it is one group's.
        node: number, when it is one node's.
        other_groups: further groups that it concerns.
    """

    verdict: Verdict
    head: str
    seconds: float | None = None
    lines: tuple[tuple[str, str], ...] = ()
    group: str | None = None
    node: int | None = None
    other_groups: tuple[str, ...] = ()

    def concerns(self, fs: str) -> bool:
        """Whether it is about this filesystem or lockspace."""
        return fs == self.group or fs in self.other_groups

    def mentions(self, text: str) -> bool:
        """Whether any of its lines contains this text."""
        return text in self.head or any(text in line for _, line in self.lines)
