"""How tests wait: they poll a condition, with a deadline that a slow machine does not reach."""

import asyncio
import os
import time
from collections.abc import Callable
from typing import Final, TypeVar

DEADLINE: Final = float(os.environ.get("OCFS2_LAB_DEADLINE", "60"))
"""Seconds after which a test gives up waiting."""
STEP: Final = 0.01

T = TypeVar("T")


class NotWithinError(AssertionError):
    """A condition did not hold within its deadline."""


def until(what: str, found: Callable[[], T | None], deadline: float = DEADLINE, step: float = STEP) -> T:
    """Poll every `step` seconds until the result is neither None nor False, and return it.

    Raises:
        NotWithinError: the deadline has passed.
    """
    end = time.monotonic() + deadline
    while True:
        it = found()
        if it is not None and it is not False:
            return it
        if time.monotonic() > end:
            raise NotWithinError(f"not within {deadline:.0f} s: {what}")
        time.sleep(step)


async def eventually(found: Callable[[], T], what: str = "the condition holds") -> T:
    """Let the event loop run until the result is true, and return it.

    Raises:
        NotWithinError: DEADLINE has passed on the loop's clock.
    """
    clock = asyncio.get_running_loop().time
    end = clock() + DEADLINE
    while not (it := found()):
        if clock() > end:
            raise NotWithinError(f"not within {DEADLINE:.0f} s: {what}")
        await asyncio.sleep(0.001)
    return it
