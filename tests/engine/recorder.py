"""Records the events of a port, and waits for them."""

import asyncio
from collections.abc import Callable
from typing import Generic, TypeVar

E = TypeVar("E")
PATIENCE = 30.0


class EventRecorder(Generic[E]):
    """A sink that records its events."""

    def __init__(self) -> None:
        self.events: list[E] = []
        self._news = asyncio.Event()

    def __call__(self, event: E) -> None:
        self.events.append(event)
        self._news.set()

    async def until(self, done: Callable[[list[E]], bool]) -> list[E]:
        """Wait until the events since the last call satisfy the condition; return and clear them."""
        try:
            async with asyncio.timeout(PATIENCE):
                while not done(self.events):
                    self._news.clear()
                    await self._news.wait()
        except TimeoutError:
            raise AssertionError(f"the expected event did not arrive; received: {self.events}") from None
        received, self.events = self.events, []
        return received

    async def last(self, event: E) -> list[E]:
        """Wait for this event."""
        return await self.until(lambda events: event in events)
