"""Querying a daemon over its socket: REPORT, DUMP, and the requests that are answered by one STATUS.

Calls block. This is for programs run by a user or by the kernel. Every failure to get an answer raises Unanswered,
which says what happened and what to do; the status command prints it in place of the report.
"""

import errno
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, TypeVar

from libo2cb.choose import in_sandbox
from libo2cb.client.connection import Connection
from libo2cb.config import Config
from libo2cb.errors import IoError, O2cbError
from libo2cb.status.schema import O2cbReport, Ocfs2Report, ReportError, parse
from protocol import client, lists
from protocol.framing import RECORD

__all__ = ["Unanswered", "ask", "ask_dump", "ask_report", "server_uids"]

TIMEOUT: Final = 10.0
"""Seconds until a daemon counts as not responding. It always answers REPORT, even while corosync hangs."""
MAX_REPORT: Final = 64 << 20
"""Limit on the bytes read for one report. A server that sends more is not one of our daemons."""
START_IT: Final = "start it"

R = TypeVar("R", O2cbReport, Ocfs2Report)


class Unanswered(Exception):
    """A daemon did not answer, or its answer was invalid.

    Attributes:
        why: what happened, as a clause.
        do: the suggested remedy; START_IT if nothing listens on the socket.
    """

    def __init__(self, daemon: str, why: str, do: str) -> None:
        super().__init__(f"{daemon} does not answer: {why}; {do}")
        self.daemon = daemon
        self.why = why
        self.do = do

    @classmethod
    def from_error(cls, daemon: str, error: O2cbError, begun: float, timeout: float) -> "Unanswered":
        """Convert a connection error. `begun` is the monotonic time at which the request started."""
        if isinstance(error, IoError) and time.monotonic() - begun >= timeout:
            return cls(daemon, f"it sent nothing for {timeout:g} s", "see its log: it may be hung")
        why = f"{error.head()}: {error.why}" if error.why else error.head()
        return cls(daemon, why, START_IT if error.do == f"start {daemon}" else error.do or "see its log")


def server_uids(config: Config) -> frozenset[int]:
    """Return the uids that may own the daemons' sockets: root, and in the sandbox the current user (invariant 14)."""
    return frozenset({0, os.geteuid()}) if in_sandbox(config) else frozenset({0})


def ask_report(
    kind: type[R], name: str, uids: frozenset[int], timeout: float = TIMEOUT, *, max_bytes: int = MAX_REPORT
) -> R:
    """Fetch a daemon's report.

    Args:
        kind: O2cbReport or Ocfs2Report; also determines the daemon's name.
        uids: see `server_uids`.
        timeout: seconds for the whole report.
        max_bytes: size limit of the reply.

    Raises:
        Unanswered: no readable report arrived.
    """
    daemon = str(kind.model_fields["daemon"].default)
    with _request_connection(daemon, name, uids, timeout) as connection:
        return parse(_document(connection, client.Report(), timeout, max_bytes), kind)


def ask_dump(daemon: str, name: str, uids: frozenset[int], timeout: float = TIMEOUT) -> str:
    """Fetch a daemon's log buffer. Arguments and errors are as for `ask_report`."""
    with _request_connection(daemon, name, uids, timeout) as connection:
        return _document(connection, client.Dump(), timeout, MAX_REPORT)


@contextmanager
def _request_connection(daemon: str, name: str, uids: frozenset[int], timeout: float) -> Iterator[Connection]:
    """Open a connection, and convert every failure on it to Unanswered."""
    begun = time.monotonic()
    try:
        with Connection(name, uids, daemon=daemon) as connection:
            yield connection
    except O2cbError as error:
        raise Unanswered.from_error(daemon, error, begun, timeout) from error
    except _EndlessError as error:
        raise Unanswered(daemon, "its report is too long", "check which process owns that socket") from error
    except (lists.ListError, ReportError) as error:
        if isinstance(error, lists.ListError) and error.code == errno.EPERM:
            raise Unanswered(daemon, str(error), "run this as root") from error
        raise Unanswered(
            daemon, str(error), "make sure that the tools and the daemons have the same version"
        ) from error


class _EndlessError(Exception):
    """The reply exceeded the size limit."""


def _document(connection: Connection, question: client.Report | client.Dump, timeout: float, max_bytes: int) -> str:
    reader = lists.ListReader()
    deadline = time.monotonic() + timeout
    connection.send(client.encode(question))
    for _ in range(max_bytes // RECORD):
        message = connection.wait(question.word, max(0.0, deadline - time.monotonic()))
        items = reader.feed(message)
        if items is not None:
            return "".join(items)
    raise _EndlessError


def ask(
    daemon: str, name: str, uids: frozenset[int], message: client.ClientMessage, timeout: float = TIMEOUT
) -> client.Status:
    """Send one message and return the STATUS reply.

    Raises:
        Unanswered: no STATUS arrived.
        BadMessage: the message cannot be encoded.
    """
    record = client.encode(message)
    begun = time.monotonic()
    try:
        with Connection(name, uids, daemon=daemon) as connection:
            connection.send(record)
            answer = connection.wait(message.word, timeout)
    except O2cbError as error:
        raise Unanswered.from_error(daemon, error, begun, timeout) from error
    if not isinstance(answer, client.Status):
        raise Unanswered(daemon, f"it answered {answer.word} instead of STATUS", "check which process owns that socket")
    return answer
