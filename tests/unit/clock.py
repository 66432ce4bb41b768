"""An event loop whose clock advances only when it is idle, so that waiting takes no real time."""

import asyncio
import selectors
from typing import Any


class _Selector(selectors.DefaultSelector):
    """Returns what is ready now. If nothing is, it advances the clock by the time-out."""

    passed = 0.0

    def select(self, timeout: float | None = None) -> Any:
        """Return the ready descriptors."""
        ready = super().select(0)
        if ready or timeout is None or timeout <= 0:
            return ready or super().select(timeout)
        self.passed += timeout
        return ready


class SimulatedLoop(asyncio.SelectorEventLoop):
    """Run a test with `asyncio.Runner(loop_factory=SimulatedLoop)`. For sockets that are all in this process."""

    def __init__(self) -> None:
        self._clock = _Selector()
        super().__init__(self._clock)

    def time(self) -> float:
        """Seconds that have passed."""
        return self._clock.passed
