"""The event loop around a state machine: an inbox, one timer, signals, and the execution of actions.

The event loop makes no decisions. It collects events, runs one step of the state machine, and performs that step's
actions in order. Events that arrive meanwhile wait for the next step.
"""

import asyncio
import os
from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Awaitable, Iterable
from contextlib import suppress
from typing import Final, Generic, TypeVar

from libo2cb.daemon import signals
from libo2cb.daemon.cli import VERSION
from libo2cb.daemon.logs import Logger
from libo2cb.daemon.notify import notify
from libo2cb.daemon.server import ListenError, NameTaken
from libo2cb.engine.port import EngineUp, MembershipEvent
from libo2cb.errors import O2cbError
from libo2cb.events import Event, log

E = TypeVar("E")
A = TypeVar("A")

SLICE: Final = 0.02
"""Seconds of consecutive steps before yielding to other tasks. With 254 nodes there are many steps."""
BURST_SECONDS: Final = 0.5
"""For how long `next_change` lets changes add up."""


class EventLoop(ABC, Generic[E, A]):
    """The event loop of one daemon run.

    Args:
        tick: the event that tells the state machine that time has passed.
    """

    def __init__(self, driver: str, logger: Logger, tick: E) -> None:
        self.driver = driver
        self.logger = logger
        self.inbox: deque[E] = deque()
        self._tick = tick
        self._tick_queued = False
        self._woken = asyncio.Event()
        self._timer: asyncio.TimerHandle | None = None
        self._alarm: float | None = None
        self._code: int | None = None
        self._epoch = 0.0

    # Implemented by each daemon.

    @abstractmethod
    async def open(self) -> None:
        """Read the existing state and start listening. Everything that can prevent startup belongs here.

        Raises:
            ListenError: the socket name is not available.
            O2cbError, OSError: the existing state cannot be read.
        """

    @abstractmethod
    async def begin(self) -> None:
        """Start receiving events from the membership layer and other sources."""

    @abstractmethod
    def signalled(self, name: str) -> E:
        """Convert a signal to an event."""

    @abstractmethod
    async def take(self) -> list[E]:
        """Take the events for the next step from the inbox."""

    @abstractmethod
    def think(self, events: list[E], now: float) -> Iterable[A]:
        """Run one step of the state machine, and return its actions."""

    @abstractmethod
    def perform(self, action: A) -> Awaitable[None] | None:
        """Perform one action. A returned awaitable is awaited before the next action and the next step."""

    @abstractmethod
    async def close(self) -> None:
        """Shut down whatever `open` and `begin` started, even if they did not finish."""

    # Common to both daemons.

    async def run(self) -> int:
        """Run until the state machine asks to exit, and return the exit code."""
        self._epoch = asyncio.get_running_loop().time()
        self.logger.write(log(Event.STARTING, version=VERSION, pid=os.getpid(), driver=self.driver))
        try:
            await self.open()
        except (ListenError, O2cbError, OSError) as error:
            self._cannot_start(error)
            await self.close()
            return 1
        unwatch = signals.watch(lambda name: self.post(self.signalled(name)))
        try:
            await self.begin()
            return await self._loop()
        finally:
            unwatch()
            self.wake_at(None)
            await self.close()

    def post(self, event: E) -> None:
        """Queue an event."""
        self.inbox.append(event)
        self._woken.set()

    def wake(self) -> None:
        """Wake the loop, because `take` may have events."""
        self._woken.set()

    def now(self) -> float:
        """Return the state machine's clock: seconds since the daemon started."""
        return asyncio.get_running_loop().time() - self._epoch

    def wake_at(self, at: float | None) -> None:
        """Schedule the next tick, or cancel it with None. There is at most one timer, so an idle daemon never wakes."""
        if at == self._alarm and self._timer is not None:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._alarm = at
        self._timer = None if at is None else asyncio.get_running_loop().call_at(self._epoch + at, self._on_timer)

    def end(self, code: int) -> None:
        """Exit once the actions of this step have been performed."""
        self._code = code

    def note_node_name(self, event: MembershipEvent) -> None:
        """Take this node's name from a membership event, for the log."""
        if isinstance(event, EngineUp):
            name = next((n.name for n in event.nodes if n.number == event.local), "")
            self.logger.origin.node = name or self.logger.origin.node

    def _on_timer(self) -> None:
        self._timer = None
        self._woken.set()

    async def _loop(self) -> int:
        loop = asyncio.get_running_loop()
        until = loop.time() + SLICE
        while self._code is None:
            if not self._woken.is_set():
                await self._woken.wait()
                until = loop.time() + SLICE
            elif loop.time() > until:
                await asyncio.sleep(0)
                until = loop.time() + SLICE
            self._woken.clear()
            now = self.now()
            if self._alarm is not None and self._alarm <= now:
                self.wake_at(None)
                # A tick has the time of its step, so one that waits behind other events serves later alarms too.
                if not self._tick_queued:
                    self._tick_queued = True
                    self.inbox.append(self._tick)
            events = await self.take()
            self._tick_queued = self._tick_queued and self._tick not in events
            if events:
                # Use the time at which the alarm was checked: an alarm that expired since then has yet to fire.
                await self._step(events, now)
            else:
                self.wake_at(self._alarm)  # the loop's timers may fire a nanosecond early
        return self._code

    async def _step(self, events: list[E], now: float) -> None:
        for action in self.think(events, now):
            if (done := self.perform(action)) is not None:
                await done

    def _cannot_start(self, error: ListenError | O2cbError | OSError) -> None:
        if isinstance(error, NameTaken):
            pid, program = (error.holder.pid, error.holder.program) if error.holder else (None, None)
            self.logger.write(log(Event.NAME_TAKEN, "error", socket=error.name, pid=pid, program=program))
        cause = str(error) if isinstance(error, ListenError) else f"cannot read the existing state: {error}"
        notify(f"STATUS=not ready: {cause}")
        self.logger.write(log(Event.EXITING, "error", cause=cause))


async def next_change(changed: asyncio.Event, at_most: float | None) -> None:
    """Wait until the event is set, or for `at_most` seconds, and clear it.

    It always pauses first, so that a burst counts as one change: containers change the mount table many times in a row.
    """
    await asyncio.sleep(BURST_SECONDS)
    with suppress(TimeoutError):
        async with asyncio.timeout(at_most):
            await changed.wait()
    changed.clear()
