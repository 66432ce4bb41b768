"""The simulated corosync as a daemon sees it: membership and CPG ports that connect to libo2cb.sandbox.hub."""

import asyncio
import base64
import contextlib
import os
import socket
from collections.abc import Callable
from typing import Final, Generic, TypeVar

from libo2cb.engine.port import ChannelDown, ChannelEvent, EngineDown, MembershipEvent
from libo2cb.kernel.tasks.processes import peer_credentials, socket_address
from libo2cb.sandbox.engine.wire import MAX_LINE, MAX_PAYLOAD, Json, channel_event, decode, encode, membership_event
from libo2cb.wording import os_error_text

FIRST_PAUSE: Final = 0.02
MAX_PAUSE: Final = 1.0
MAX_UNSENT: Final = 32 * 1024 * 1024
"""Limit on the bytes buffered for a hub that is not reading. Beyond it the connection is aborted."""
LEAVE_TIME: Final = 2.0
"""Seconds that close() waits for the hub to read what was sent."""

E = TypeVar("E", MembershipEvent, ChannelEvent)


class _Client(Generic[E]):
    """A connection to the hub that reconnects whenever it is lost.

    Args:
        hub: the hub's socket: a path, or "@NAME".
        hello: the first message on each connection.
        read: converts a message to an event.
        down: builds the event that reports why corosync is unavailable.
    """

    def __init__(self, hub: str, hello: Json, read: Callable[[Json], E], down: Callable[[str], E]) -> None:
        self._hub = hub
        self._hello = hello
        self._read: Callable[[Json], E] = read
        self._down: Callable[[str], E] = down
        self._is_down = False
        self._sink: Callable[[E], None] | None = None
        self._task: asyncio.Task[None] | None = None
        self._writer: asyncio.StreamWriter | None = None

    async def start(self, sink: Callable[[E], None]) -> None:
        """Start delivering events on the running loop."""
        if self._task is not None:
            raise RuntimeError("this port has already been started")
        self._sink = sink
        self._task = asyncio.create_task(self._run(), name=f"hub {self._hub}")
        self._task.add_done_callback(_report)

    def send(self, message: Json) -> None:
        """Send a message. It is dropped if there is no connection."""
        writer = self._writer
        if writer is None or writer.is_closing():
            return
        writer.write(encode(message))
        if writer.transport.get_write_buffer_size() > MAX_UNSENT:
            writer.transport.abort()

    async def close(self, last: Json | None = None) -> None:
        """Stop. If `last` is given, send it as the final message and wait for the hub to close the connection."""
        task, self._sink = self._task, None
        if task is None or task.done():
            return
        if last is not None and self._writer is not None:
            self.send(last)
            await asyncio.wait({task}, timeout=LEAVE_TIME)
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task

    def _emit(self, event: E) -> None:
        self._is_down = isinstance(event, EngineDown | ChannelDown)
        if self._sink is not None:
            self._sink(event)

    def _emit_down(self, reason: str) -> None:
        if not self._is_down:
            self._emit(self._down(reason))

    async def _run(self) -> None:
        pause = FIRST_PAUSE
        while True:
            reason, heard = await self._session()
            if self._sink is None:
                return
            self._emit_down(reason)
            pause = FIRST_PAUSE if heard else min(2 * pause, MAX_PAUSE)
            await asyncio.sleep(pause)

    async def _session(self) -> tuple[str, bool]:
        """Run one connection until it ends. Returns the reason, and whether it delivered events with no error reply."""
        try:
            sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        except OSError as error:
            return f"this process cannot connect to the sandbox's hub: {os_error_text(error)}", False
        try:
            await asyncio.get_running_loop().sock_connect(sock, socket_address(self._hub))
            uid = peer_credentials(sock)[1]
            if uid not in (0, os.geteuid()):
                sock.close()
                return f"the hub at {self._hub} belongs to uid {uid}, which this process does not trust", False
            reader, writer = await asyncio.open_unix_connection(sock=sock, limit=MAX_LINE)
        except OSError as error:
            sock.close()
            return f"the sandbox's hub at {self._hub} does not answer: {os_error_text(error)}", False
        except BaseException:
            sock.close()
            raise
        self._writer = writer
        try:
            self.send(self._hello)
            return await self._receive(reader)
        finally:
            self._writer = None
            writer.transport.abort()
            with contextlib.suppress(OSError):
                await writer.wait_closed()

    async def _receive(self, reader: asyncio.StreamReader) -> tuple[str, bool]:
        count = 0
        while True:
            try:
                line = await reader.readline()
                if not line:
                    return "the sandbox's hub closed the connection", count > 0
                message = decode(line)
                if "error" in message:
                    return str(message["error"]), False
                event = self._read(message)
            except ConnectionError as error:
                return f"the connection to the sandbox's hub broke: {error.strerror or error}", count > 0
            except (ValueError, KeyError, TypeError) as error:
                return f"the sandbox's hub sent a message that this version does not understand: {error}", False
            self._emit_once(event)
            count += 1
            self.send({"op": "ack", "count": count})

    def _emit_once(self, event: E) -> None:
        if not (self._is_down and isinstance(event, EngineDown | ChannelDown)):
            self._emit(event)


def _report(task: asyncio.Task[None]) -> None:
    """Pass a sink's exception, a bug in the caller, to the loop's exception handler. The port delivers nothing more."""
    if not task.cancelled() and (error := task.exception()):
        task.get_loop().call_exception_handler(
            {"message": f"{task.get_name()}: an event handler failed", "exception": error}
        )


class SandboxMembership:
    """MembershipPort of a sandbox node.

    Args:
        hub: the hub's socket.
        node: name of this node.
        listener: name of this daemon; only one process per node may use it.
    """

    def __init__(self, hub: str, node: str, listener: str) -> None:
        hello = {"op": "listen", "node": node, "listener": listener}
        self._client: _Client[MembershipEvent] = _Client(hub, hello, membership_event, EngineDown)

    async def start(self, sink: Callable[[MembershipEvent], None]) -> None:
        """Start delivering events to `sink` on the running loop."""
        await self._client.start(sink)

    def answer_shutdown(self, question: int, allow: bool, reason: str) -> None:
        """Answer a ShutdownAsked. A late answer is ignored."""
        self._client.send({"op": "answer", "question": question, "allow": allow, "reason": reason})

    def evict(self, node: int, reason: str) -> None:
        """Ask corosync to evict a node. Never counts as fencing; best effort, never blocks."""
        self._client.send({"op": "put_out", "node": node, "reason": reason})

    async def close(self) -> None:
        """Stop; nothing more is delivered."""
        await self._client.close()


class SandboxChannel:
    """ChannelPort (CPG) of a sandbox node.

    Args:
        hub: the hub's socket.
        node: name of this node.
        listener: name of the CPG group; only one process per node may join it.
    """

    def __init__(self, hub: str, node: str, listener: str) -> None:
        hello = {"op": "join", "node": node, "listener": listener}
        self._client: _Client[ChannelEvent] = _Client(hub, hello, channel_event, ChannelDown)

    async def start(self, sink: Callable[[ChannelEvent], None]) -> None:
        """Join the group, and start delivering events to `sink` on the running loop."""
        await self._client.start(sink)

    def send(self, payload: bytes) -> None:
        """Multicast. Never blocks.

        Raises:
            ValueError: payload is larger than 64 KiB.
        """
        if len(payload) > MAX_PAYLOAD:
            raise ValueError(f"a message has at most {MAX_PAYLOAD} bytes, not {len(payload)}")
        self._client.send({"op": "send", "payload": base64.b64encode(payload).decode("ascii")})

    async def close(self) -> None:
        """Leave the group once all pending messages have been sent, and stop."""
        await self._client.close({"op": "leave"})
