"""Connection handling for a port: connect to corosync, dispatch its events, and reconnect whenever it goes away."""

import asyncio
import contextlib
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Callable, Iterator
from functools import partial
from typing import Any, Final, Generic, Protocol, TypeAlias, TypeVar

from libo2cb.engine.corosync.errors import CorosyncError
from libo2cb.engine.corosync.worker import Worker
from libo2cb.errors import O2cbError
from libo2cb.wording import os_error_text

FIRST_PAUSE: Final = 0.02
MAX_PAUSE: Final = 1.0
CONNECT_SECONDS: Final = 5.0
"""Seconds after which a corosync that does not accept the connection is reported as not responding."""
NOT_RESPONDING: Final = "corosync is not accepting connections: it is hung or still starting"
CLOSE_TIME: Final = 2.0
"""Seconds that close() waits for a corosync that accepts no messages, and again for the connections to close."""
DRAIN_TIME: Final = 30.0
"""Seconds for which close() keeps flushing queued messages, as long as corosync accepts some."""
BATCH: Final = 100
"""Events to dispatch before yielding to the event loop."""

E = TypeVar("E")
Handler: TypeAlias = Callable[[Any], None]


class Source(Protocol):
    """An open source of events, such as a Handle."""

    def fileno(self) -> int:
        """Return a descriptor that is readable when there are events."""

    def take(self, limit: int) -> Iterator[Any]:
        """Yield up to `limit` events. Raises CorosyncError if the connection is lost."""

    def finalize(self) -> None:
        """Close it. Runs on the worker thread."""


class Connection(ABC):
    """One connection of a port to corosync. It is never reopened once it is lost.

    Attributes:
        farewell: the reason to report when it is lost; more specific if corosync announced its shutdown.
    """

    farewell = "the connection to corosync was lost"

    @abstractmethod
    def open(self) -> None:
        """Open all handles. Runs on the worker thread.

        Raises:
            O2cbError: corosync is not running, or cannot be used.
        """

    @abstractmethod
    def handles(self) -> tuple[tuple[Source, Handler], ...]:
        """Return the open handles, each with its event handler."""

    @abstractmethod
    def attached(self) -> None:
        """Handle the opening of the connection, before any event is dispatched. Runs on the event loop."""

    @abstractmethod
    def detached(self) -> None:
        """Handle the loss or closing of the connection; no more events follow. Runs on the event loop."""

    @abstractmethod
    async def drained(self, patience: float) -> None:
        """Wait until the send queue is empty, or has made no progress for `patience` seconds."""

    @abstractmethod
    def close(self, *, leave: bool) -> None:
        """Close whatever is open, leaving cleanly first if `leave` is set. Runs on the worker thread."""


class Connector(Generic[E]):
    """Maintains one Connection at a time, and replaces it when it is lost.

    Args:
        link: creates a new Connection.
        down: creates the event that reports why corosync is unavailable.
        enter: called first on the worker thread; tests use it to enter a node's namespaces.

    Attributes:
        worker: runs every call that may block.
    """

    def __init__(
        self,
        name: str,
        link: Callable[[], Connection],
        down: Callable[[str], E],
        enter: Callable[[], None] | None = None,
    ) -> None:
        self.worker = Worker(name, enter)
        self._make = link
        self._down: Callable[[str], E] = down
        self._is_down = False
        self._reason = ""
        self._news = False
        self._name = name
        self._sink: Callable[[E], None] | None = None
        self._task: asyncio.Task[None] | None = None
        self._link: Connection | None = None
        self._lost: asyncio.Future[str] | None = None
        self._readers: dict[Source, tuple[int, Handler]] = {}
        self._paused: dict[Source, int] = {}
        self._leave = False
        self._may_connect = asyncio.Event()
        self._may_connect.set()

    async def start(self, sink: Callable[[E], None]) -> None:
        """Start delivering events to `sink` on the running loop.

        Raises:
            RuntimeError: it was already started.
        """
        if self._task is not None:
            raise RuntimeError("this port has already been started")
        self._sink = sink
        self._task = asyncio.create_task(self._run(), name=self._name)

    def emit(self, event: E) -> None:
        """Deliver an event to the sink.

        An exception from the sink is a bug in its owner. It goes to the loop's exception handler, and the port delivers
        nothing more.
        """
        self._is_down = False
        if self._sink is None or self._task is None:
            return
        try:
            self._sink(event)
        except Exception as error:  # noqa: BLE001 (passed on)
            self._sink = None
            self._task.cancel()
            context = {"message": f"{self._name}: an event handler failed", "exception": error}
            asyncio.get_running_loop().call_exception_handler(context)

    @property
    def delivers(self) -> bool:
        """Whether a connection is open, and its events go to the sink."""
        return self._sink is not None and self._lost is not None and not self._lost.done()

    def dispatch(self, handle: Source, hear: Handler) -> None:
        """Pass a batch of a handle's pending events to its handler."""
        lost = self._lost
        if lost is None or lost.done():
            return
        try:
            for event in handle.take(BATCH):
                hear(event)
                if lost.done() or self._paused.get(handle):
                    return
        except CorosyncError as error:
            self.lose(f"{self._link.farewell if self._link else Connection.farewell}: {error.head()}")
        except Exception as error:  # noqa: BLE001 (passed on)
            self.fail(error)

    def lose(self, reason: str) -> None:
        """Schedule dropping the current connection. It delivers no more events, and the sink gets the reason."""
        if self._lost is not None and not self._lost.done():
            self._lost.set_result(reason)

    def fail(self, error: Exception) -> None:
        """Drop the current connection after an internal error, and pass the error to the loop's exception handler.

        If the port went silent instead, its daemon would keep a stale membership forever.
        """
        if self._lost is not None and not self._lost.done():
            self._lost.set_exception(error)

    def pause(self, handle: Source) -> None:
        """Reserve a handle for the worker. The loop does not touch it until each pause is matched by a resume."""
        self._paused[handle] = self._paused.get(handle, 0) + 1
        if handle in self._readers:
            asyncio.get_running_loop().remove_reader(self._readers[handle][0])

    def resume(self, handle: Source) -> None:
        """Undo one pause. After the last one, the events that arrived meanwhile are dispatched."""
        self._paused[handle] -= 1
        self._listen(handle)

    @contextlib.asynccontextmanager
    async def disconnected(self, reason: str) -> AsyncIterator[None]:
        """Leave and close the current connection before the block, and open no other until it has ended."""
        self._may_connect.clear()
        try:
            self.lose(reason)
            await asyncio.sleep(0)  # lets _run_connection queue the close
            await self._await_worker()
            yield
        finally:
            self._may_connect.set()

    async def close(self, *, leave: bool) -> None:
        """Stop delivering events, and close the connection.

        If corosync hangs, this returns within twice CLOSE_TIME and leaves the blocked calls to the worker.
        """
        task, self._sink = self._task, None
        if task is not None and not task.done():
            if leave and self._link is not None:
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(DRAIN_TIME):
                        await self._link.drained(CLOSE_TIME)
            self._leave = leave
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task
            await self._await_worker()
        self.worker.end()

    async def _await_worker(self) -> None:
        """Return once the queued calls have run, or after CLOSE_TIME."""
        with contextlib.suppress(OSError):  # a timeout, or the thread never started
            async with asyncio.timeout(CLOSE_TIME):
                await self.worker.call(lambda: None)

    async def _run(self) -> None:
        pause = FIRST_PAUSE
        while True:
            link = self._make()
            reason, was_up, news = await self._run_connection(link)
            self._emit_down(reason, news=news)
            pause = FIRST_PAUSE if was_up else min(2 * pause, MAX_PAUSE)
            await asyncio.sleep(pause)
            await self._may_connect.wait()

    async def _run_connection(self, link: Connection) -> tuple[str, bool, bool]:
        """Run one connection until it ends.

        Returns:
            Why it ended, whether it was ever open, and whether the reason is more than corosync not running.
        """
        loop = asyncio.get_running_loop()
        alarm = loop.call_later(CONNECT_SECONDS, partial(self._emit_down, NOT_RESPONDING, news=True))
        try:
            await self.worker.call(link.open)
            alarm.cancel()
            self._lost, self._link = loop.create_future(), link
            link.attached()
            for handle, hear in link.handles():
                self._readers[handle] = (handle.fileno(), hear)
                self._listen(handle)
            return await self._lost, True, False
        except O2cbError as error:
            away = isinstance(error, CorosyncError) and error.away
            return error.sentence(), False, not away
        except OSError as error:
            return f"this process cannot connect to corosync: {os_error_text(error)}", False, True
        except Exception as error:  # noqa: BLE001 (reported to the loop; the port reconnects)
            return self._bug(error), False, True
        finally:
            alarm.cancel()
            for fd, _ in self._readers.values():
                loop.remove_reader(fd)
            self._readers.clear()
            self._paused.clear()
            self._lost = self._link = None
            link.detached()
            leave = self._leave or not self._may_connect.is_set()
            self.worker.call(lambda: link.close(leave=leave))

    def _listen(self, handle: Source) -> None:
        if handle in self._readers and not self._paused.get(handle):
            fd, hear = self._readers[handle]
            asyncio.get_running_loop().add_reader(fd, self.dispatch, handle, hear)

    def _bug(self, error: Exception) -> str:
        """Return the reason for an internal error, and report it to the loop's exception handler unless it repeats."""
        reason = f"internal error while handling a corosync event: {error!r}"
        if not self._is_down or reason != self._reason:
            context = {"message": f"{self._name}: reconnecting", "exception": error}
            asyncio.get_running_loop().call_exception_handler(context)
        return reason

    def _emit_down(self, reason: str, *, news: bool) -> None:
        """Report that corosync is unavailable: once, and again whenever the operator has something different to fix.

        Status shows the last reason reported, so "not running" is reported once more after any other reason.
        """
        if not self._is_down or (reason != self._reason and (news or self._news)):
            self.emit(self._down(reason))
            self._is_down, self._reason, self._news = True, reason, news
