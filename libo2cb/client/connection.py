"""A client's connection to a daemon: checks the server's uid, exchanges records, and reports progress while waiting.

Calls block. This is for programs run by a user or by the kernel.
"""

import errno as errnos
import select
import socket
import struct
import time
from collections.abc import Callable
from typing import Self

from libo2cb.errors import ConfigurationError, IoError, PermissionDenied, ServiceUnavailable
from libo2cb.kernel.tasks.processes import connect_to_daemon, peer_credentials, program_name
from libo2cb.kernel.verbose import Scope, received, sent, verbosef
from libo2cb.wording import errno_text, shortage, shown
from protocol import client
from protocol.framing import RECORD, BadMessage, Decoder, to_text

ROOT_ONLY = frozenset({0})

CONNECT_TIMEOUT = 30.0
"""Seconds to wait for room in the daemon's listen backlog, which fills up when hundreds of clients connect at once."""

Waiting = Callable[[float], None]
"""Progress callback, called with the seconds waited so far. An exception from it aborts the wait."""


class Connection:
    """A connection to a daemon's client socket.

    As a context manager, it closes the connection on exit.

    Args:
        name: "@abstract" or a path.
        trusted_uids: uids that the server may run as: root, and in the sandbox also the current user.
        daemon: the daemon's name, for error messages.

    Raises:
        ServiceUnavailable: nothing listens on the socket, or it is unreachable.
        PermissionDenied: the server is not trusted, or this user may not access the path.
        ConfigurationError: the socket name is invalid.
    """

    def __init__(self, name: str, trusted_uids: frozenset[int] = ROOT_ONLY, *, daemon: str = "ocfs2_controld") -> None:
        self.name = name
        self.daemon = daemon
        self._decoder = Decoder()
        self._texts: list[bytes] = []
        try:
            self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_CLOEXEC)
        except OSError as error:
            raise self._unreachable(error) from error
        try:
            self._connect()
            self._check_server(trusted_uids)
        except BaseException:
            self._socket.close()
            raise

    def _connect(self) -> None:
        # A non-blocking connect fails at once with EAGAIN while the daemon's backlog is full; a blocking one waits.
        # So use the kernel's send timeout: Python's timeout would make the socket non-blocking.
        seconds = int(CONNECT_TIMEOUT)
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("@ll", seconds, 0))
        subject = f"socket {shown(self.name, 120)}"
        if "\0" in self.name or self.name in {"", "@"}:  # the kernel would truncate the path at a NUL
            raise ConfigurationError(
                subject, says="is not a valid socket name", why="it is empty or contains a NUL byte"
            )
        try:
            connect_to_daemon(self._socket, self.name)
        except OSError as error:
            verbosef(Scope.O2CB, "connect", self.name, result=error)
            if error.errno in {errnos.ECONNREFUSED, errnos.ENOENT, errnos.ENOTDIR}:
                raise ServiceUnavailable(subject, says="has no daemon listening", do=f"start {self.daemon}") from error
            if error.errno == errnos.EAGAIN:
                why = f"its daemon accepted no connection within {seconds} s"
                raise ServiceUnavailable(
                    subject, says="is not accepting connections", why=why, do="see its log"
                ) from error
            if error.errno in {errnos.EACCES, errnos.EPERM}:
                raise PermissionDenied(subject, says="is not accessible to this user", do="run this as root") from error
            if error.errno is None:  # raised by Python itself: the path is too long
                raise ConfigurationError(subject, says="is not a valid socket name") from error
            raise self._unreachable(error) from error
        except ValueError as error:
            raise ConfigurationError(subject, says="is not a valid socket name") from error
        verbosef(Scope.O2CB, "connect", self.name)

    def _unreachable(self, error: OSError) -> ServiceUnavailable:
        why, do = errno_text(error.errno or 0), shortage(error.errno)
        return ServiceUnavailable(f"socket {shown(self.name, 120)}", says="cannot be reached", why=why, do=do)

    def _check_server(self, trusted_uids: frozenset[int]) -> None:
        """Check the server's uid, because any user can bind an abstract name before the daemon does."""
        pid, uid, _ = peer_credentials(self._socket)
        if uid not in trusted_uids:
            program = f"{program_name(pid)} (pid {pid})" if pid else "a program outside this PID namespace"
            raise PermissionDenied(
                f"socket {shown(self.name, 120)}",
                says="does not belong to the daemon",
                why=f"uid {uid} is listening on it with {program}, and is not trusted",
                do=f"stop that program and start {self.daemon}",
            )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def fileno(self) -> int:
        """Return the descriptor, which is readable when data has arrived; -1 after close."""
        return self._socket.fileno()

    def send(self, record: bytes) -> None:
        """Send one record.

        Raises:
            IoError: the daemon is gone or is not reading.
        """
        try:
            self._socket.sendall(record, socket.MSG_NOSIGNAL)
        except OSError as error:
            verbosef(Scope.O2CB, "send", self.name, record, result=error)
            raise self._broken("did not accept the message", f"check whether {self.daemon} is still running") from error
        sent(Scope.O2CB, self.name, len(record), to_text(record.rstrip(b"\0")))

    def receive(self) -> client.ClientMessage | None:
        """Return the next message, or None if none has arrived. Never blocks.

        Raises:
            IoError: the connection ended, or the data is not a valid message.
        """
        if not self._texts:
            self._read()
        if not self._texts:
            return None
        try:
            return client.parse(self._texts.pop(0))
        except BadMessage as error:
            raise self._broken("sent an invalid message", "check which process is listening on it") from error

    def idle(self) -> None:
        """Check that the daemon has sent nothing unsolicited.

        Raises:
            IoError: it has, or the connection ended.
        """
        if not self._texts and not self._decoder.pending:
            self._read()
        if self._texts or self._decoder.pending:
            raise self._broken("sent an unexpected message", "check which process is listening on it")

    def _read(self) -> None:
        try:
            data = self._socket.recv(16 * RECORD, socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        except OSError as error:
            verbosef(Scope.O2CB, "recv", self.name, result=error)
            raise self._broken("broke", f"check whether {self.daemon} is still running") from error
        if not data:
            verbosef(Scope.O2CB, "recv", self.name, result=0)
            half = self._decoder.pending
            says = (
                f"closed in the middle of a reply, after {half} of {RECORD} bytes" if half else "closed without a reply"
            )
            raise self._broken(says, f"see the log of {self.daemon}")
        self._texts = self._decoder.feed(data)
        told = "; ".join(to_text(t) for t in self._texts) or "(part of a record)"
        received(Scope.O2CB, self.name, len(data), told)

    def wait(
        self, what: str, timeout: float | None, waiting: Waiting | None = None, every: float = 1.0
    ) -> client.ClientMessage:
        """Wait for the next message and return it.

        Args:
            what: describes the request, for the error message.
            timeout: seconds; None waits indefinitely.
            waiting: progress callback.
            every: seconds between calls of `waiting`; must be positive (else ValueError).

        Raises:
            IoError: see `receive`; also on timeout.
        """
        if every <= 0:
            raise ValueError(f"`every` must be more than 0 seconds, not {every}")
        poll = select.poll()
        poll.register(self._socket, select.POLLIN)
        start = time.monotonic()
        calls = 1
        while True:
            message = self.receive()
            if message is not None:
                return message
            elapsed = time.monotonic() - start
            if timeout is not None and elapsed >= timeout:
                raise IoError(
                    what,
                    says=f"was not answered within {timeout:g} s",
                    do=f"see what {self.daemon} waits for: ocfs2_ctl status",
                )
            if waiting is not None and elapsed >= calls * every:
                calls = int(elapsed / every) + 1
                waiting(elapsed)
            limits = [start + at for at in (timeout, calls * every if waiting else None) if at is not None]
            left = min(limits) - time.monotonic() if limits else None
            poll.poll(None if left is None else max(0, int(left * 1000) + 1))

    def close(self) -> None:
        """Close the connection. Safe to call twice."""
        self._socket.close()

    def _broken(self, says: str, do: str) -> IoError:
        return IoError(f"connection to {shown(self.name, 120)}", says=says, do=do)
