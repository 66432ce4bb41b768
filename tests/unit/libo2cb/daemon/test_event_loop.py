"""The event loop that both daemons share: no timer is missed, and none adds needless steps."""

import asyncio
import os
from collections.abc import Iterable

from libo2cb.daemon.event_loop import EventLoop
from libo2cb.daemon.logs import Logger, Origin

DEADLINE = 60.0
AWHILE = 0.05


class OneTimerLoop(EventLoop[str, None]):
    """Asks for one tick and exits on it. An earlier event is slow to produce, as a mount table can be."""

    alarm = 0.0

    async def open(self) -> None:
        self.post("first")

    async def begin(self) -> None:
        """There are no other event sources."""

    async def close(self) -> None:
        """Nothing was opened."""

    def signalled(self, name: str) -> str:
        return name

    async def take(self) -> list[str]:
        events = [*self.inbox]
        self.inbox.clear()
        if "second" in events:
            await asyncio.sleep(AWHILE)
        return events

    def think(self, events: list[str], now: float) -> Iterable[None]:
        if "tick" in events:
            self.end(7)
        if "first" in events:
            self.alarm = now + AWHILE
            self.post("second")
        self.wake_at(self.alarm if now < self.alarm else None)
        return ()

    def perform(self, action: None) -> None:
        """There are no actions."""


class BacklogLoop(OneTimerLoop):
    """Handles one event in a step, and each asks for a tick at once, as FORGETs do in o2cb_controld."""

    handled = ()

    async def open(self) -> None:
        for _ in range(20):
            self.post("request")

    async def take(self) -> list[str]:
        self.wake()
        return [self.inbox.popleft()] if self.inbox else []

    def think(self, events: list[str], now: float) -> Iterable[None]:
        self.handled += tuple(events)
        if events == ["request"]:
            self.wake_at(now)
        elif "late" not in self.handled and "late" not in self.inbox:
            self.post("late")
        elif events == ["late"]:
            self.wake_at(now)
        elif not self.inbox:
            self.end(0)
        return ()


def run(kind: type[OneTimerLoop]) -> tuple[int, OneTimerLoop]:
    with open(os.devnull, "w", encoding="ascii") as nowhere:  # noqa: PTH123 (a descriptor, no path)
        logger = Logger(Origin("bell", "run", "boot", ""), descriptor=nowhere.fileno())
        bell = kind("links", logger, "tick")
        code = asyncio.run(asyncio.wait_for(bell.run(), DEADLINE))
        logger.close()
    return code, bell


def test_timer_that_expires_during_event_handling_still_fires() -> None:
    assert run(OneTimerLoop)[0] == 7


def test_a_backlog_of_events_shares_one_tick() -> None:
    assert run(BacklogLoop)[1].handled == (*["request"] * 20, "tick", "late", "tick")
