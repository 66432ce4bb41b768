"""Server of the ordering socket: turns incoming records into events, and sends the state machine's replies."""

import errno
from collections.abc import Callable, Sized
from typing import Final, Protocol

from libo2cb.config import Sockets
from libo2cb.daemon.logs import Logger
from libo2cb.daemon.ordering import LIMITS
from libo2cb.daemon.server import Connection, RecordServer
from libo2cb.daemon.stream import Violation
from libo2cb.events import Event, log
from libo2cb.kernel.locks import Descriptor
from o2cb_controld import events as ev
from o2cb_controld.actions import Grant
from o2cb_controld.runtime.queries import MAX_WAITING, QueryHandler
from protocol import client, ordering
from protocol.framing import BadMessage

MAX_EVENTS: Final = 65_536
"""Limit on queued events. A peer that exceeds it gets EBUSY and is closed; membership events are always accepted."""


class EventSink(Protocol):
    """The receiver of events."""

    logger: Logger

    @property
    def inbox(self) -> Sized:
        """The events queued for the state machine."""

    def post(self, event: ev.ControllerEvent) -> None:
        """Queue an event."""


class OrderingServer:
    """The clients of the ordering socket.

    Args:
        sockets: the sockets section of the configuration.
        trusted: uids that may send ordering messages (invariant 14).
        queries: answers read-only queries.
    """

    def __init__(self, sockets: Sockets, trusted: frozenset[int], sink: EventSink, queries: QueryHandler) -> None:
        self.server = RecordServer(self, sockets.ordering, mode=0o666, max_per_uid=sockets.max_per_uid, limits=LIMITS)
        self._trusted = trusted
        self._sink = sink
        self._queries = queries
        queries.server = self.server

    def send(self, connection: int, records: bytes, lock: Descriptor | None = None) -> bool:
        """Send records, or one with a lock. Return whether the connection was still open."""
        to = self.server.connections.get(connection)
        if to is not None and to.open:
            to.send(records, lock)  # closes the lock once it is sent, or can no longer be
            return True
        if lock is not None:
            lock.close()  # ConnectionClosed has been or will be posted
        return False

    def grant(self, grant: Grant, take: Callable[[], Descriptor | None]) -> None:
        """Take the shared lock, and send it."""
        try:
            lock = take()
        except OSError as error:
            self._sink.post(ev.GrantUndeliverable(grant.connection, grant.request, error.errno or errno.EIO))
            return
        if lock is None:
            self._sink.post(ev.GrantUndeliverable(grant.connection, grant.request, errno.EAGAIN))
        elif self.send(grant.connection, ordering.encode(ordering.Locked(grant.request)), lock):
            self._sink.post(ev.GrantSent(grant.connection, grant.request))

    def drop(self, connection: int, why: str) -> None:
        """Send the reason, and close the connection."""
        if (to := self.server.connections.get(connection)) is not None:
            to.send(client.status(errno.EINVAL, why))
            to.close_after_flush()

    def opened(self, connection: Connection) -> None:
        """Do nothing: a connection matters only once it sends a request."""

    def closed(self, connection: Connection) -> None:
        """Post ConnectionClosed, which discards the connection's requests."""
        self._sink.post(ev.ConnectionClosed(connection.id))

    def record(self, connection: Connection, text: bytes, descriptor: Descriptor | None) -> None:
        """Handle one record. Every record is either answered or acted on."""
        if descriptor is not None:
            descriptor.close()
        try:
            message = ordering.parse(text)
        except BadMessage as error:
            self._reject(connection, errno.EINVAL, str(error))
            return
        trusted = connection.uid in self._trusted
        if isinstance(message, client.Report) or (trusted and isinstance(message, client.Dump)):
            if not trusted:
                self.server.throttle.charge(self._queries.last_cost)  # the reply is built later, in a task
            if not self._queries.submit(connection, message):
                self.server.violations[Violation.TOO_MANY_REQUESTS] += 1
                why = f"{MAX_WAITING} of your queries are already waiting; send the next when one is answered"
                self._reject(connection, errno.EBUSY, why)
                connection.close_after_flush()
        elif not trusted:
            why = f"only root may send {message.word}, and you are uid {connection.uid}"
            self._reject(connection, errno.EPERM, why)
        elif len(self._sink.inbox) >= MAX_EVENTS:
            self._reject(connection, errno.EBUSY, f"{MAX_EVENTS} events are already queued; try again later")
            connection.close_after_flush()
        else:
            self._handle_message(connection, message)

    def _handle_message(self, connection: Connection, message: ordering.OrderingMessage) -> None:
        match message:
            case ordering.Lock(request, identity):
                self._sink.post(ev.LockRequested(connection.id, request, identity))
            case ordering.LockIn(request, identity, ring):
                self._sink.post(ev.LockRequested(connection.id, request, identity, ring))
            case ordering.Forget(life, lockspace):
                self._sink.post(ev.ForgetRequested(connection.id, life, lockspace))
            case ordering.Cancel(request):
                self._sink.post(ev.LockCancelled(connection.id, request))
            case ordering.Unlocked(number):
                self._sink.post(ev.HintUnlocked(connection.id, number))
            case client.Replace():
                connection.send(client.status(0, "o2cb_controld is exiting; node entries and mounts are kept"))
                self._sink.post(ev.Replace())
            case _:
                self._reject(connection, errno.EINVAL, f"{message.word} is sent only by o2cb_controld")

    def _reject(self, connection: Connection, code: int, cause: str) -> None:
        self._sink.logger.write(log(Event.VIOLATION, "warning", peer=str(connection), cause=cause))
        connection.send(client.status(code, cause))
