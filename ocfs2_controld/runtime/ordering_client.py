"""The client of o2cb_controld. It holds the granted node-entry locks by keeping their descriptors open."""

import asyncio
import errno
from collections import deque
from collections.abc import Callable
from typing import Final

from libo2cb.daemon.ordering import RecordClient
from libo2cb.daemon.stream import StreamEnd
from libo2cb.events import Event, Log, log
from libo2cb.kernel.locks import Descriptor
from libo2cb.wording import shortage
from ocfs2_controld.core.events import OrderingDown, OrderingReceived, OrderingUp
from protocol import ordering
from protocol.framing import BadMessage
from protocol.ordering import Locked, OrderingMessage

MAX_QUEUED_GRANTS: Final = 1024
"""Limit on grants queued for the state machine, which never has more than about 250 requests open."""

RETRY_SECONDS: Final = 1.0
"""Delay before a grant that arrived without its descriptor is passed to the state machine."""


class OrderingClient:
    """Our end of the ordering socket.

    Args:
        trusted: uids that the server may have.
        post: receives events, in order. A step of the state machine gets at most one that carries a descriptor.
    """

    def __init__(
        self,
        name: str,
        trusted: frozenset[int],
        post: Callable[[OrderingUp | OrderingDown | OrderingReceived], None],
        write_log: Callable[[Log], None],
    ) -> None:
        self.client = RecordClient(self, name, trusted=trusted)
        self._post = post
        self._log = write_log
        self._queued: deque[Descriptor] = deque()  # of events that are still queued
        self._current: Descriptor | None = None  # of the event in the current step
        self._kept: dict[tuple[int, str, int], Descriptor] = {}

    def start(self) -> None:
        """Connect, and reconnect whenever the connection ends."""
        self.client.start()

    def send(self, *messages: OrderingMessage) -> None:
        """Send messages. Without a connection they are dropped; the state machine repeats them after reconnecting."""
        self.client.send(b"".join(map(ordering.encode, messages)))

    def next_descriptor(self) -> None:
        """Advance to the next event that carries a descriptor: `keep` and `drop` now refer to that one.

        The next grant may arrive while a step's actions run. If B's lock arrived while A's was being stored, closing
        all remaining descriptors afterwards would close B's, and C's would then be taken for B's.
        """
        self.drop()
        self._current = self._queued.popleft() if self._queued else None

    def keep(self, key: tuple[int, str, int]) -> None:
        """Keep the descriptor of the event just taken, as the lock of this identity."""
        lock, self._current = self._current, None
        if lock is not None:
            self.close_lock(key)
            self._kept[key] = lock

    def drop(self) -> None:
        """Close the descriptor of the event just taken, if it is still there."""
        lock, self._current = self._current, None
        if lock is not None:
            lock.close()

    def close_lock(self, key: tuple[int, str, int]) -> None:
        """Close a kept descriptor."""
        if key in self._kept:
            self._kept.pop(key).close()

    def close(self) -> None:
        """Close the connection and release all locks."""
        self.client.close()
        self.drop()
        for lock in (*self._queued, *self._kept.values()):
            lock.close()
        self._queued.clear()
        self._kept.clear()

    def connected(self) -> None:
        """Callback of RecordClient."""
        self._post(OrderingUp())

    def disconnected(self, cause: StreamEnd) -> None:
        """Callback of RecordClient."""
        self._post(OrderingDown(f"the connection to o2cb_controld was closed: {cause}"))

    def unreachable(self, reason: str) -> None:
        """Callback of RecordClient."""
        self._post(OrderingDown(f"o2cb_controld cannot be reached: {reason}"))

    def record(self, text: bytes, descriptor: Descriptor | None) -> None:
        """Handle a record from RecordClient. A descriptor is meaningful only with LOCKED."""
        try:
            message = ordering.parse(text)
        except BadMessage as error:
            self._log(log(Event.VIOLATION, "warning", peer="o2cb_controld", cause=str(error)))
            message = None
        granted = isinstance(message, Locked) and descriptor is not None
        if descriptor is not None:
            if granted and len(self._queued) >= MAX_QUEUED_GRANTS:
                # Treat it as a grant without a descriptor: the state machine asks again if it still needs the lock.
                cause = f"{MAX_QUEUED_GRANTS} grants are already queued; a further one is released"
                self._log(log(Event.VIOLATION, "warning", peer="o2cb_controld", cause=cause))
                granted = False
            if granted:
                self._queued.append(descriptor)
            else:
                descriptor.close()
        if isinstance(message, Locked) and descriptor is None:
            self._handle_missing_descriptor(message)
        elif message is not None:
            self._post(OrderingReceived(message, granted))

    def _handle_missing_descriptor(self, message: Locked) -> None:
        """Handle a grant without its descriptor, which the kernel drops if this process has run out of them.

        The state machine asks again. Without a delay it would do so hundreds of times a second during the shortage.
        """
        cause = f"a lock arrived without its descriptor: this process may have none left; {shortage(errno.EMFILE)}"
        self._log(log(Event.VIOLATION, "warning", peer="o2cb_controld", cause=cause))
        asyncio.get_running_loop().call_later(RETRY_SECONDS, self._post, OrderingReceived(message, False))
