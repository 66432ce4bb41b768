"""The event loop that both daemons share: no timer is missed."""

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


def test_timer_that_expires_during_event_handling_still_fires() -> None:
    with open(os.devnull, "w", encoding="ascii") as nowhere:  # noqa: PTH123 (a descriptor, no path)
        logger = Logger(Origin("bell", "run", "boot", ""), descriptor=nowhere.fileno())
        bell = OneTimerLoop("links", logger, "tick")
        assert asyncio.run(asyncio.wait_for(bell.run(), DEADLINE)) == 7
        logger.close()
