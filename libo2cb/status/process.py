"""The part of a report that names the running daemon, the same for both."""

from typing import TypedDict

from libo2cb.status.schema import utc_text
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
