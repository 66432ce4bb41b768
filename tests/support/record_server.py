"""Handlers and clients for tests of the record server."""

import asyncio
import socket
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from libo2cb.daemon.server import Connection, RecordServer
from libo2cb.daemon.stream import StreamEnd
from libo2cb.kernel.locks import Descriptor
from protocol.framing import RECORD, encode
from tests.support.waiting import DEADLINE, eventually


class Echo:
    """A handler that echoes each record, and records all calls."""

    def __init__(self) -> None:
        self.records: list[tuple[int, bytes]] = []
        self.opened_ids: list[int] = []
        self.closed_connections: list[Connection] = []
        self.descriptors: list[Descriptor] = []
        self.answer: Callable[[Connection, bytes], None] = self.echo

    def echo(self, connection: Connection, text: bytes) -> None:
        connection.send(encode(text))

    def opened(self, connection: Connection) -> None:
        self.opened_ids.append(connection.id)

    def record(self, connection: Connection, text: bytes, descriptor: Descriptor | None) -> None:
        self.records.append((connection.id, text))
        if descriptor is not None:
            self.descriptors.append(descriptor)
        self.answer(connection, text)

    def closed(self, connection: Connection) -> None:
        self.closed_connections.append(connection)


class Asking:
    """A client's handler that records all calls."""

    def __init__(self) -> None:
        self.events: list[str] = []
        self.records: list[tuple[bytes, Descriptor | None]] = []

    def connected(self) -> None:
        self.events.append("connected")

    def record(self, text: bytes, descriptor: Descriptor | None) -> None:
        self.records.append((text, descriptor))

    def disconnected(self, cause: StreamEnd) -> None:
        self.events.append(cause.name)

    def unreachable(self, reason: str) -> None:
        self.events.append(reason)


def run(
    tmp_path: Path,
    scenario: Callable[[RecordServer, Echo, str], Awaitable[None]],
    loop_factory: Callable[[], asyncio.AbstractEventLoop] | None = None,
    **options: Any,
) -> RecordServer:
    """Run a scenario against an echo server."""

    async def play() -> RecordServer:
        handler = Echo()
        name = str(tmp_path / "s")
        server = RecordServer(handler, name, **options)
        server.listen()
        try:
            await scenario(server, handler, name)
        finally:
            server.close()
            await eventually(lambda: not server.connections)
        assert Counter(c.id for c in handler.closed_connections) == Counter(handler.opened_ids), (
            "each connection must be closed exactly once"
        )
        return server

    with asyncio.Runner(loop_factory=loop_factory) as runner:
        return runner.run(play())


@contextmanager
def client(name: str) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as sock:
        sock.setblocking(False)
        sock.connect("\0" + name[1:] if name.startswith("@") else name)
        yield sock


async def read(sock: socket.socket, size: int = RECORD) -> bytes:
    """Read this many bytes, or fewer at end of file."""
    data = b""
    async with asyncio.timeout(DEADLINE):
        while len(data) < size:
            part = await asyncio.get_running_loop().sock_recv(sock, size - len(data))
            if not part:
                break
            data += part
    return data


async def ask(sock: socket.socket, text: bytes) -> bytes:
    await asyncio.get_running_loop().sock_sendall(sock, encode(text))
    return (await read(sock)).partition(b"\0")[0]
