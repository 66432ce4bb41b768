"""Server of the client socket: turns connections and records into events, and sends the state machine's replies.

Each connection's records are handled in order. A MOUNT is passed on once its device is identified. That can block
indefinitely on an unresponsive device, and then holds up only that connection. Read-only queries are answered here,
after the state machine has handled the same client's earlier requests.
"""

import asyncio
import contextlib
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field, replace
from errno import EBUSY, EPERM
from functools import partial
from typing import Final, TypeAlias

from libo2cb.daemon.server import Connection, RecordServer
from libo2cb.daemon.stream import Violation
from libo2cb.daemon.threads import in_thread
from libo2cb.errors import O2cbError
from libo2cb.events import Event as Logged
from libo2cb.events import Log, log
from libo2cb.kernel.locks import Descriptor
from libo2cb.kernel.superblock import read_superblock
from ocfs2_controld.core import events as told
from ocfs2_controld.runtime.mount_table import Looked, look
from ocfs2_controld.runtime.queries import Question, asks
from protocol import client
from protocol.framing import BadMessage

MOST_WAITING: Final = 64
"""Limit on queued records per connection. A client that waits for each reply never has two."""
FLUSH_SECONDS: Final = 2.0
"""How long clients get to read their last replies when the daemon exits."""

Request: TypeAlias = told.ClientRequest | told.BadClientRequest
ClientEvent: TypeAlias = told.ClientOpened | told.ClientRequest | told.BadClientRequest | told.ClientClosed


def _reading_of(mount: client.Mount) -> client.Mount | None:
    """Return the intended MOUNT if the parser split a device path that contains spaces; otherwise None.

    A runs `ocfs2_hb_ctl -S -d "/srv/my disk" backup`. That parses as device "/srv/my" and service "disk backup", but
    A's MRESULT will name "backup". The superblock decides: the first path that holds this MOUNT's UUID is used.
    """
    words = mount.service.split(" ")
    for n in range(1, len(words)):
        device = " ".join((mount.device, *words[:n]))
        with contextlib.suppress(O2cbError):
            if read_superblock(device).uuid == mount.uuid.upper():
                return replace(mount, device=device, service=" ".join(words[n:]))
    return None


@dataclass(slots=True)
class _Line:
    """The request queue of one connection.

    Attributes:
        connection: the connection.
        requests: those not yet answered or passed on.
        told: how many were passed to the state machine and are not handled yet.
        looking: the first request's device is being identified.
    """

    connection: Connection
    requests: deque[Request] = field(default_factory=deque)
    told: int = 0
    looking: bool = False


class Clients:
    """The clients of the daemon.

    Args:
        name: the socket.
        trusted: uids that may change anything (invariant 14).
        max_per_uid: limit on connections per uid.
        tell: receives events, in order.
        answer: answers read-only queries, at any time.
        note: receives log entries.
        refusal: returns errno and reason while no MOUNT of any device can be served. May block, so runs in a thread.
    """

    def __init__(
        self,
        name: str,
        *,
        trusted: frozenset[int],
        max_per_uid: int,
        tell: Callable[[ClientEvent], None],
        answer: Callable[[Question], Iterable[bytes]],
        note: Callable[[Log], None],
        refusal: Callable[[], tuple[int, str] | None] = lambda: None,
    ) -> None:
        self.server = RecordServer(self, name, mode=0o666, max_per_uid=max_per_uid)
        self._trusted = trusted
        self._tell = tell
        self._answer = answer
        self._note = note
        self._refusal = refusal
        self._lines: dict[int, _Line] = {}
        self._lookups: set[asyncio.Task[None]] = set()
        self._all_gone = asyncio.Event()

    def taken(self, events: Iterable[told.Event]) -> None:
        """Note that the state machine has handled these events, and resume the requests queued behind them."""
        for event in events:
            if isinstance(event, told.ClientRequest | told.BadClientRequest) and event.connection in self._lines:
                line = self._lines[event.connection]
                line.told -= 1
                if line.requests and not line.told:
                    self._go_on(line)

    def status(self, connection: int, code: int, text: str) -> None:
        """Reply with STATUS. A failed delivery is reported as a closed connection."""
        self._send(connection, [client.status(code, text)])

    async def finish(self) -> None:
        """Stop reading, flush replies for at most FLUSH_SECONDS, and close the socket."""
        for task in self._lookups:
            task.cancel()
        for connection in list(self.server.connections.values()):
            connection.close_after_flush()
        if self.server.connections:
            self._all_gone.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._all_gone.wait(), FLUSH_SECONDS)
        self.server.close()
        await asyncio.sleep(0)  # let the connections finish closing

    def opened(self, connection: Connection) -> None:
        """Callback of RecordServer."""
        started = float(connection.process.started) if connection.process is not None else 0.0
        trusted = connection.uid in self._trusted
        peer = told.Peer(connection.pid, connection.uid, started, connection.program, trusted)
        self._lines[connection.id] = _Line(connection)
        self._tell(told.ClientOpened(connection.id, peer))

    def closed(self, connection: Connection) -> None:
        """Callback of RecordServer. Requests still waiting for a device are dropped: nobody awaits their reply."""
        self._lines.pop(connection.id, None)
        self._tell(told.ClientClosed(connection.id))
        if not self.server.connections:
            self._all_gone.set()

    def record(self, connection: Connection, text: bytes, descriptor: Descriptor | None) -> None:
        """Callback of RecordServer."""
        if descriptor is not None:
            descriptor.close()
        line = self._lines[connection.id]
        if line.told + len(line.requests) >= MOST_WAITING:
            why = f"{MOST_WAITING} of your requests wait already; send the next when one is answered"
            self._note(log(Logged.VIOLATION, "warning", peer=str(connection), cause=why))
            self.server.violations[Violation.TOO_MANY_REQUESTS] += 1
            connection.send(client.status(EBUSY, why))
            connection.close_after_flush()
            return
        try:
            line.requests.append(told.ClientRequest(connection.id, client.parse(text)))
        except BadMessage as error:
            line.requests.append(told.BadClientRequest(connection.id, error.code, str(error)))
        self._go_on(line)

    def _go_on(self, line: "_Line") -> None:
        """Process queued requests until one has to wait."""
        connection = line.connection
        while line.requests and not line.looking:
            request = line.requests[0]
            said = request.message if isinstance(request, told.ClientRequest) else None
            if asks(said):
                if line.told:
                    return
                line.requests.popleft()
                if isinstance(said, client.Dump) and connection.uid not in self._trusted:
                    connection.send(client.status(EPERM, "Only root may read the log"))  # it may hold secrets
                else:
                    connection.send(b"".join(self._answer(said)))
            elif isinstance(said, client.Mount) and connection.uid in self._trusted:
                line.looking = True
                task = asyncio.get_running_loop().create_task(self._look(line, said))
                self._lookups.add(task)
                task.add_done_callback(self._lookups.discard)
                return
            else:
                self._tell_of(line, request)

    def _tell_of(self, line: "_Line", request: Request) -> None:
        line.requests.popleft()
        line.told += 1
        self._tell(request)

    async def _look(self, line: "_Line", mount: client.Mount) -> None:
        """Pass on a MOUNT once its device is identified."""
        connection = line.connection.id
        try:
            mount, found = await in_thread(partial(self._look_at, mount), "device")
        except OSError as error:
            found = Looked(None, (error.errno or EBUSY, f"cannot look at the device: {error.strerror}"))
        if connection in self._lines:
            line.looking = False
            self._tell_of(line, told.ClientRequest(connection, mount, found.device, found.problem, found.label))
            self._go_on(line)

    def _look_at(self, mount: client.Mount) -> tuple[client.Mount, Looked]:
        refused = self._refusal()
        if refused is not None:
            return mount, Looked(None, refused)
        found = look(mount.device)
        if found.problem is not None and (other := _reading_of(mount)) is not None:
            return other, look(other.device)
        return mount, found

    def _send(self, connection: int, records: Iterable[bytes]) -> None:
        to = self.server.connections.get(connection)
        if to is not None:
            to.send(b"".join(records))
