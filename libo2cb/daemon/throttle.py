"""Limits the share of the event loop that unprivileged users get, so that their requests cannot delay recovery."""

import asyncio
from collections import deque
from collections.abc import Callable
from time import monotonic
from typing import Final

SHARE: Final = 0.05
"""The fraction of the loop's time that all unprivileged users of one socket share."""
BURST: Final = 0.002
"""Seconds of work that can be saved up."""
MAX_PAUSE: Final = 1.0
"""The longest that one expensive request can delay the next, in seconds."""


class Throttle:
    """A token bucket of time. When it is empty, work waits, and the users take turns."""

    def __init__(self) -> None:
        self._credit, self._updated = BURST, monotonic()
        self._queues: dict[int, deque[Callable[[], None]]] = {}
        self._timer: asyncio.TimerHandle | None = None

    def submit(self, uid: int, work: Callable[[], None]) -> bool:
        """Do some work for a user now, or when its turn comes. Return whether it was done now."""
        if not self._queues and self._refill() > 0:
            self._run(work)
            return True
        self._queues.setdefault(uid, deque()).append(work)
        self._schedule()
        return False

    async def wait_turn(self, uid: int, seconds: float) -> None:
        """Wait until a user may have work done that takes about this long."""
        granted = asyncio.Event()

        def grant() -> None:
            self.charge(seconds)
            granted.set()

        self.submit(uid, grant)
        await granted.wait()

    def charge(self, seconds: float) -> None:
        """Account for work that was done outside `submit`."""
        self._credit = max(self._credit - seconds, -MAX_PAUSE * SHARE)

    def close(self) -> None:
        """Drop the queued work."""
        self._queues.clear()
        if self._timer:
            self._timer.cancel()
            self._timer = None

    def _refill(self) -> float:
        now = monotonic()
        self._credit, self._updated = min(BURST, self._credit + (now - self._updated) * SHARE), now
        return self._credit

    def _run(self, work: Callable[[], None]) -> None:
        began = monotonic()
        work()
        self.charge(monotonic() - began)

    def _schedule(self) -> None:
        if self._queues and self._timer is None:
            self._timer = asyncio.get_running_loop().call_later(max(0, -self._credit / SHARE), self._resume)

    def _resume(self) -> None:
        self._timer = None
        try:
            while self._queues and self._refill() > 0:
                uid = next(iter(self._queues))
                queue = self._queues.pop(uid)
                work = queue.popleft()
                if queue:
                    self._queues[uid] = queue  # move this user to the back of the queue
                self._run(work)
        finally:
            self._schedule()
