"""A stand-in for o2cb_controld that grants every node-entry lock."""

import asyncio
import os
from pathlib import Path

from libo2cb.daemon.server import Connection, RecordServer
from libo2cb.kernel.locks import LockDirectory
from protocol import ordering

DEADLINE = 60.0
US = frozenset({os.geteuid()})


class Granter:
    """Sends the replies that the test gives it, with or without a descriptor."""

    def __init__(self, directory: Path) -> None:
        self.locks = LockDirectory(directory)
        self.server = RecordServer(self, str(directory / "ordering"))
        self.connected: asyncio.Queue[Connection] = asyncio.Queue()

    def opened(self, connection: Connection) -> None:
        self.connected.put_nowait(connection)

    def closed(self, connection: Connection) -> None:
        """Ignore it."""

    def record(self, connection: Connection, text: bytes, descriptor: object) -> None:
        """Ignore it."""

    def send(self, to: Connection, message: ordering.OrderingMessage, number: int | None = None) -> None:
        lock = None if number is None else self.locks.shared(number)
        to.send(ordering.encode(message), lock)

    def is_free(self, number: int) -> bool:
        lock = self.locks.exclusive(number)
        if lock is None:
            return False
        lock.close()
        return True
