"""The clients' socket: its connections and records as events, and the mind's answers as records.

Records of one connection are dealt with in their order. A MOUNT is told when it is known what its device is: finding
that out may wait without limit, for a device that does not answer, and then that connection waits, and no other. What
only asks is answered here, once the mind has dealt with all that the same client has said before.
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
"""Records of one connection that may wait for the mind. A client that waits for its answers never has two."""
FLUSH_SECONDS: Final = 2.0
"""For the clients to have read their last answers when the daemon ends."""

Request: TypeAlias = told.ClientRequest | told.BadClientRequest
ClientEvent: TypeAlias = told.ClientOpened | told.ClientRequest | told.BadClientRequest | told.ClientClosed


def _reading_of(mount: client.Mount) -> client.Mount | None:
    """The MOUNT that a client meant whose device leads nowhere: its path has blanks, and the grammar cut it.

    A says `ocfs2_hb_ctl -S -d "/srv/my disk" backup`: that reads as device "/srv/my" and service "disk backup", and A's
    MRESULT will say "backup". The volume itself tells: the first path that holds the UUID of this MOUNT is meant.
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
    """The requests of one connection, in their order.

    Attributes:
        connection: whose.
        requests: those that nobody has dealt with yet.
        told: how many the mind has been told and has not dealt with.
        looking: the device of the first one is being looked at.
    """

    connection: Connection
    requests: deque[Request] = field(default_factory=deque)
    told: int = 0
    looking: bool = False


class Clients:
    """The clients of the daemon.

    Args:
        name: the socket.
        trusted: uids that may change anything (law 14).
        max_per_uid: connections of one uid.
        tell: takes events, in order.
        answer: answers what only asks, at any time.
        note: takes lines for the log.
        refusal: errno and sentence while no MOUNT can be served whatever its device is. It may wait: it is for threads.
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
        """The mind has dealt with these: what stood behind them in line may go on."""
        for event in events:
            if isinstance(event, told.ClientRequest | told.BadClientRequest) and event.connection in self._lines:
                line = self._lines[event.connection]
                line.told -= 1
                if line.requests and not line.told:
                    self._go_on(line)

    def status(self, connection: int, code: int, text: str) -> None:
        """Answer STATUS. What cannot be delivered is told as the connection's end."""
        self._send(connection, [client.status(code, text)])

    async def finish(self) -> None:
        """Read nothing more, send what waits, for two seconds at most, and close the socket."""
        for task in self._lookups:
            task.cancel()
        for connection in list(self.server.connections.values()):
            connection.close_after_flush()
        if self.server.connections:
            self._all_gone.clear()
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(self._all_gone.wait(), FLUSH_SECONDS)
        self.server.close()
        await asyncio.sleep(0)  # the connections' own last words

    def opened(self, connection: Connection) -> None:
        """For the server."""
        started = float(connection.process.started) if connection.process is not None else 0.0
        trusted = connection.uid in self._trusted
        peer = told.Peer(connection.pid, connection.uid, started, connection.program, trusted)
        self._lines[connection.id] = _Line(connection)
        self._tell(told.ClientOpened(connection.id, peer))

    def closed(self, connection: Connection) -> None:
        """For the server. What still waited for a device is not told any more: nobody waits for its answer."""
        self._lines.pop(connection.id, None)
        self._tell(told.ClientClosed(connection.id))
        if not self.server.connections:
            self._all_gone.set()

    def record(self, connection: Connection, text: bytes, descriptor: Descriptor | None) -> None:
        """For the server."""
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
        """Deal with what stands in line, as far as nothing has to be waited for."""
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
        """Tell of a MOUNT once its device is known."""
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
