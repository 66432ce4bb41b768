"""The parts of a report that both daemons build alike: the name of the running daemon, and a wait."""

from typing import TypedDict

from libo2cb.status.reason import Reason
from libo2cb.status.schema import Wait, utc_text
from protocol.frozen import frozen


class RunFields(TypedDict):
    """Fields of a report, by name."""

    version: str
    pid: int
    incarnation: str
    boot: str
    started: str
    uptime: float
    made: str


@frozen
class DaemonRun:
    """A running daemon.

    Attributes:
        incarnation: names this run.
        started: when it started, seconds since the epoch.
    """

    version: str
    pid: int
    incarnation: str
    boot: str
    started: float

    def named(self, made: float) -> RunFields:
        """Its fields in a report.

        Args:
            made: when the report is made, seconds since the epoch.
        """
        return {
            "version": self.version,
            "pid": self.pid,
            "incarnation": self.incarnation,
            "boot": self.boot,
            "started": utc_text(self.started),
            "uptime": max(made - self.started, 0.0),
            "made": utc_text(made),
        }


def reported_wait(what: str, seconds: float, reason: Reason, *, summary: str = "", fs: str = "", node: int = 0) -> Wait:
    """Return the entry of a report for something that waits. The arguments are those of `Wait`."""
    return Wait(
        what=what,
        seconds=seconds,
        why=reason.why,
        do=reason.do or None,
        code=reason.code,
        needs_operator=reason.needs_operator,
        summary=summary or None,
        fs=fs or None,
        node=node or None,
    )
