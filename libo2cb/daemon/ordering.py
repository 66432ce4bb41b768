"""The client side of the ordering socket. It reconnects automatically, and accepts only a trusted server."""

import asyncio
import os
import socket
import struct
from collections import Counter
from dataclasses import replace
from typing import Final, Protocol

from libo2cb.daemon.stream import Limits, RecordStream, StreamEnd, Violation
from libo2cb.kernel.locks import Descriptor
from libo2cb.kernel.tasks.processes import connect_to_daemon, peer_credentials, program_name
from libo2cb.wording import shortage

LIMITS: Final = Limits(burst=64)
"""Of both ends. A failure takes a FORGET and its answer for each lockspace. Read singly, each would cost a step."""
_FIRST_PAUSE: Final = 0.01
_MAX_PAUSE: Final = 1.0
_BACKLOG_WAIT: Final = struct.pack("@ll", 0, 20_000)  # seconds and microseconds


class RecordClientHandler(Protocol):
    """Callbacks for the connection and its records."""

    def connected(self) -> None:
        """Called on connecting to a trusted server. Nothing sent on an earlier connection is still in flight."""

    def record(self, text: bytes, descriptor: Descriptor | None) -> None:
        """Handle a record. The handler must close its descriptor."""

    def disconnected(self, cause: StreamEnd) -> None:
        """Called when the connection ends. The client reconnects by itself."""

    def unreachable(self, reason: str) -> None:
        """Called when connecting fails, and again only if the reason changes."""


class RecordClient:
    """Maintains a connection to a record server, on the running loop.

    The retry delay grows from 10 ms to one second, and is reset once a connection has lasted a second.

    Args:
        name: "@abstract" or a path.
        trusted: the uids that the server may run as. Any user can bind an abstract name first.
    """

    def __init__(
        self,
        handler: RecordClientHandler,
        name: str,
        *,
        trusted: frozenset[int] | None = None,
        limits: Limits | None = None,
    ) -> None:
        self.handler = handler
        self.name = name
        self.trusted = frozenset({0, os.geteuid()}) if trusted is None else trusted
        # The client never pauses reading, however much it has to send. If A and B each waited for the other to read,
        # they would deadlock.
        self.limits = replace(limits or LIMITS, pause_bytes=(limits or LIMITS).out_bytes)
        self.violations: Counter[Violation] = Counter()
        """The server's protocol violations since startup, by type."""
        self.server_pid = 0
        """The server's pid while connected."""
        self._stream: RecordStream | None = None
        self._since = 0.0
        self._pause = _FIRST_PAUSE
        self._timer: asyncio.Handle | None = None
        self._reason = ""
        self._closed = False

    def start(self) -> None:
        """Start connecting, and retry until it succeeds. The handler is called later, from the loop."""
        self._timer = asyncio.get_running_loop().call_soon(self._connect)

    def send(self, records: bytes, descriptor: Descriptor | None = None) -> bool:
        """Send records, or one record with a descriptor, of which this takes ownership.

        Returns:
            False if there is no connection. Nothing is queued for the next one.
        """
        if self._stream is None:
            if descriptor is not None:
                descriptor.close()
            return False
        return self._stream.send(records, descriptor)

    def close(self) -> None:
        """Close the connection and stop reconnecting. The handler gets no more calls."""
        self._closed = True
        if self._timer is not None:
            self._timer.cancel()
        if self._stream is not None:
            self._stream.close()

    def received(self, text: bytes, descriptor: Descriptor | None) -> None:
        """RecordStream callback."""
        self.handler.record(text, descriptor)

    def violated(self, violation: Violation) -> None:
        """RecordStream callback."""
        self.violations[violation] += 1

    def ended(self, cause: StreamEnd) -> None:
        """RecordStream callback."""
        self._stream = None
        self.server_pid = 0
        if self._closed:
            return
        if asyncio.get_running_loop().time() - self._since >= _MAX_PAUSE:
            self._pause = _FIRST_PAUSE
        self._later()
        self.handler.disconnected(cause)

    def _later(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(self._pause, self._connect)
        self._pause = min(2 * self._pause, _MAX_PAUSE)

    def _connect(self) -> None:
        try:
            sock, pid, uid = self._reach()
        except OSError as error:
            advice = shortage(error.errno)
            what = f"; {advice}" if advice else ": is the daemon that should listen on it running?"
            self._unreachable(f"{self.name}: {error.strerror}{what}")
            return
        if uid not in self.trusted:
            sock.close()
            self.violations[Violation.UNTRUSTED_SERVER] += 1
            self._unreachable(
                f"{self.name} is held by {program_name(pid)} (pid {pid}) of uid {uid}, which is not trusted; stop that"
                " process"
            )
            return
        self._reason = ""
        self._since = asyncio.get_running_loop().time()
        self.server_pid = pid
        self._stream = RecordStream(sock, self, self.limits, descriptors=True)
        self.handler.connected()

    def _reach(self) -> tuple[socket.socket, int, int]:
        """Connect, and return the socket with the server's pid and uid. Raises OSError."""
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
        try:
            # While a user's flood keeps the backlog full, only a blocking connect gets a turn.
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, _BACKLOG_WAIT)
            connect_to_daemon(sock, self.name)
            sock.setblocking(False)
            pid, uid, _ = peer_credentials(sock)
        except OSError:
            sock.close()
            raise
        return sock, pid, uid

    def _unreachable(self, reason: str) -> None:
        self._later()
        if reason != self._reason:
            self._reason = reason
            self.handler.unreachable(reason)
