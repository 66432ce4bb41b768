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
from errno import EALREADY, EBUSY, EINTR, EPERM
from functools import partial
from typing import Final, TypeAlias

from libo2cb.daemon.server import Connection, RecordServer
from libo2cb.daemon.stream import Violation
from libo2cb.errors import O2cbError
from libo2cb.events import Event as Logged
from libo2cb.events import Log, log
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.kernel.locks import Descriptor
from libo2cb.threads import in_thread
from ocfs2_controld.core import events as ev
from ocfs2_controld.runtime.mount_table import ResolvedDevice, resolve_device
from ocfs2_controld.runtime.queries import Query, is_query
from protocol import client
from protocol.framing import BadMessage

MAX_WAITING: Final = 64
"""Limit on queued records per connection. A client that waits for each reply never has two."""
FLUSH_SECONDS: Final = 2.0
"""How long clients get to read their last replies when the daemon exits."""

Request: TypeAlias = ev.ClientRequest | ev.BadClientRequest
ClientEvent: TypeAlias = ev.ClientOpened | ev.ClientRequest | ev.BadClientRequest | ev.ClientClosed


def _reparse_device(mount: client.Mount) -> client.Mount | None:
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
class _RequestQueue:
    """The request queue of one connection.

    Attributes:
        requests: those not yet answered or passed on.
        posted: how many were passed to the state machine and are not handled yet.
        resolving: the first request's device is being identified.
        mounting: the last request that was passed on is a MOUNT.
    """

    connection: Connection
    requests: deque[Request] = field(default_factory=deque)
    posted: int = 0
    resolving: bool = False
    mounting: bool = False


class ClientServer:
    """The clients of the daemon.

    Args:
        trusted: uids that may change anything (invariant 14).
        max_per_uid: limit on connections per uid.
        post: receives events, in order.
        answer: answers read-only queries, at any time.
        refusal: returns errno and reason while no MOUNT of any device can be served. May block, so runs in a thread.
    """

    def __init__(
        self,
        name: str,
        *,
        trusted: frozenset[int],
        max_per_uid: int,
        post: Callable[[ClientEvent], None],
        answer: Callable[[Query], Iterable[bytes]],
        write_log: Callable[[Log], None],
        refusal: Callable[[], tuple[int, str] | None] = lambda: None,
    ) -> None:
        self.server = RecordServer(self, name, mode=0o666, max_per_uid=max_per_uid)
        self._trusted = trusted
        self._post = post
        self._answer = answer
        self._log = write_log
        self._refusal = refusal
        self._queues: dict[int, _RequestQueue] = {}
        self._lookups: set[asyncio.Task[None]] = set()
        self._all_gone = asyncio.Event()

    def resume_after(self, events: Iterable[ev.Event]) -> None:
        """Note that the state machine has handled these events, and resume the requests queued behind them."""
        for event in events:
            if isinstance(event, ev.ClientRequest | ev.BadClientRequest) and event.connection in self._queues:
                queue = self._queues[event.connection]
                queue.posted -= 1
                if queue.requests and not queue.posted:
                    self._process(queue)

    def status(self, connection: int, code: int, text: str) -> None:
        """Reply with STATUS. A failed delivery is reported as a closed connection.

        So is an admission for a client that has been interrupted. Debian's mount.ocfs2 blocks signals while it waits,
        and would go on to mount, long after Ctrl-C or after systemd has given it up.
        """
        if (queue := self._queues.get(connection)) is None:
            return
        to = queue.connection
        if queue.mounting and code in {0, EALREADY} and to.process and to.process.is_interrupted():
            why = f"{to.process} was interrupted while its MOUNT waited, so it may not mount"
            self._log(log(Logged.NOTE, "warning", cause=why))
            to.send(client.status(EINTR, why))
            to.close_after_flush()
        else:
            to.send(client.status(code, text))

    async def finish(self) -> None:
        """Stop reading, flush replies for at most FLUSH_SECONDS, and close the socket."""
        for task in self._lookups:
            task.cancel()
        for connection in list(self.server.connections.values()):
            connection.close_after_flush()
        if self.server.connections:
            self._all_gone.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(FLUSH_SECONDS):
                    await self._all_gone.wait()
        self.server.close()
        await asyncio.sleep(0)  # let the connections finish closing

    def opened(self, connection: Connection) -> None:
        """Callback of RecordServer."""
        started = float(connection.process.started) if connection.process is not None else 0.0
        trusted = connection.uid in self._trusted
        peer = ev.Peer(connection.pid, connection.uid, started, connection.program, trusted)
        self._queues[connection.id] = _RequestQueue(connection)
        self._post(ev.ClientOpened(connection.id, peer))

    def closed(self, connection: Connection) -> None:
        """Callback of RecordServer. Requests still waiting for a device are dropped: nobody awaits their reply."""
        self._queues.pop(connection.id, None)
        self._post(ev.ClientClosed(connection.id))
        if not self.server.connections:
            self._all_gone.set()

    def record(self, connection: Connection, text: bytes, descriptor: Descriptor | None) -> None:
        """Callback of RecordServer."""
        if descriptor is not None:
            descriptor.close()
        queue = self._queues[connection.id]
        if queue.posted + len(queue.requests) >= MAX_WAITING:
            why = f"{MAX_WAITING} of your requests are already waiting; send the next when one is answered"
            self._log(log(Logged.VIOLATION, "warning", peer=str(connection), cause=why))
            self.server.violations[Violation.TOO_MANY_REQUESTS] += 1
            connection.send(client.status(EBUSY, why))
            connection.close_after_flush()
            return
        try:
            queue.requests.append(ev.ClientRequest(connection.id, client.parse(text)))
        except BadMessage as error:
            queue.requests.append(ev.BadClientRequest(connection.id, error.code, str(error)))
        self._process(queue)

    def _process(self, queue: "_RequestQueue") -> None:
        """Process queued requests until one has to wait."""
        connection = queue.connection
        while queue.requests and not queue.resolving:
            request = queue.requests[0]
            message = request.message if isinstance(request, ev.ClientRequest) else None
            if is_query(message):
                if queue.posted:
                    return
                queue.requests.popleft()
                if isinstance(message, client.Dump) and connection.uid not in self._trusted:
                    connection.send(client.status(EPERM, "Only root may read the log"))  # it may hold secrets
                else:
                    connection.send(b"".join(self._answer(message)))
            elif isinstance(message, client.Mount) and connection.uid in self._trusted:
                queue.resolving = True
                task = asyncio.get_running_loop().create_task(self._resolve(queue, message))
                self._lookups.add(task)
                task.add_done_callback(self._lookups.discard)
                return
            else:
                self._post_request(queue, request)

    def _post_request(self, queue: "_RequestQueue", request: Request) -> None:
        queue.requests.popleft()
        queue.posted += 1
        queue.mounting = isinstance(request, ev.ClientRequest) and isinstance(request.message, client.Mount)
        self._post(request)

    async def _resolve(self, queue: "_RequestQueue", mount: client.Mount) -> None:
        """Pass on a MOUNT once its device is identified."""
        connection = queue.connection.id
        try:
            mount, found = await in_thread(partial(self._resolve_blocking, mount), "device")
        except OSError as error:
            found = ResolvedDevice(None, (error.errno or EBUSY, f"cannot examine the device: {error.strerror}"))
        if connection in self._queues:
            queue.resolving = False
            self._post_request(queue, ev.ClientRequest(connection, mount, found.device, found.problem, found.label))
            self._process(queue)

    def _resolve_blocking(self, mount: client.Mount) -> tuple[client.Mount, ResolvedDevice]:
        refused = self._refusal()
        if refused is not None:
            return mount, ResolvedDevice(None, refused)
        found = resolve_device(mount.device)
        if found.problem is not None and (other := _reparse_device(mount)) is not None:
            return other, resolve_device(other.device)
        return mount, found
