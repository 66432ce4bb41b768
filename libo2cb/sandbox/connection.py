"""One client's connection to the hub, line-based, with reading independent of writing.

In asyncio's transports a write error also ends reading. A sends its last message and is killed; the hub writes to A,
gets EPIPE and drops the connection with that message unread; B never receives it. corosync does not lose such a message
(measured). So writes use a separate descriptor, and input is read to EOF whatever has happened to the sender.
"""

import asyncio
import contextlib
import os
import socket
from collections.abc import Callable

from libo2cb.kernel.tasks.processes import peer_credentials
from libo2cb.sandbox.engine.wire import MAX_LINE, Json, decode, encode


class Connection(asyncio.Protocol):
    """A client's connection.

    Args:
        hear: called with each message.
        lost: called once, after the last message.

    Attributes:
        pid: the peer's pid at the time it connected.
    """

    def __init__(self, hear: Callable[["Connection", Json], None], lost: Callable[["Connection"], None]) -> None:
        self.pid = 0
        self.uid = -1
        self._hear = hear
        self._lost = lost
        self._transport: asyncio.BaseTransport | None = None
        self._out: socket.socket | None = None
        self._unread = b""
        self._unsent = bytearray()

    @property
    def unsent(self) -> int:
        """Bytes still buffered for the client."""
        return len(self._unsent)

    def send(self, message: Json) -> None:
        """Send a message, or do nothing if the client is gone. Never blocks."""
        if self._out is not None:
            self._unsent += encode(message)
            self._flush()

    def close(self) -> None:
        """Close the connection, discarding output that could not be sent without blocking."""
        self._stop_sending()
        if self._transport is not None:
            self._transport.close()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Duplicate the socket for writing, and record the peer's credentials."""
        self._transport = transport
        self._out = socket.socket(fileno=os.dup(transport.get_extra_info("socket").fileno()))
        self._out.setblocking(False)
        self.pid, self.uid, _ = peer_credentials(self._out)

    def data_received(self, data: bytes) -> None:
        """Handle each complete line. On an invalid one, send an error and close."""
        *lines, self._unread = (self._unread + data).split(b"\n")
        try:
            for line in lines:
                if self._transport is None or self._transport.is_closing():
                    return
                self._hear(self, decode(line))
            if len(self._unread) > MAX_LINE:
                raise ValueError(f"a line has at most {MAX_LINE} bytes")
        except (ValueError, KeyError, TypeError) as error:
            what = f"{error} is missing" if isinstance(error, KeyError) else str(error)
            self.send({"error": f"the hub received an invalid request: {what}"})
            self.close()

    def connection_lost(self, exc: Exception | None) -> None:
        """Report the end of the connection. Everything that the client sent has been read."""
        del exc
        self._stop_sending()
        self._lost(self)

    def _flush(self) -> None:
        out = self._out
        if out is None:
            return
        loop = asyncio.get_running_loop()
        try:
            while self._unsent:
                del self._unsent[: out.send(self._unsent)]
        except BlockingIOError:
            loop.add_writer(out, self._flush)
        except OSError:
            self._stop_sending()  # the client no longer reads, but its input must still be read
        else:
            loop.remove_writer(out)

    def _stop_sending(self) -> None:
        if self._out is not None:
            with contextlib.suppress(RuntimeError):  # the event loop has stopped
                asyncio.get_running_loop().remove_writer(self._out)
            self._out.close()
            self._out = None
        self._unsent.clear()
