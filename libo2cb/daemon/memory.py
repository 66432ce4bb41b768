"""Keeps the memory use of a daemon flat over months, whatever load it once had.

Three things make a Python daemon grow without any leak (measured in a soak test):

- The interpreter keeps free lists of tuples, lists and the like, some thousands of each size, and releases them only in
  a full garbage collection. A daemon that creates no cycles never gets one, because collections are triggered by many
  more allocations than deallocations.
- The interpreter has one table of all interned strings, and pathlib interns each component of each path. A freed string
  leaves a hole, and after some thousands of holes the table is rebuilt. It grows by half a megabyte the first time,
  some hours after startup, and then keeps moving up and down by as much.
- glibc gives each thread its own arena, up to eight per core, and never reuses that memory for other threads.

So the young generation is collected often, triggered by work rather than by a timer, and a full collection follows, at
most once a second. It takes about a millisecond, because objects that existed at startup are frozen. The intern table
is rebuilt once at startup and gets its own mapping, so each old table is returned to the kernel. All threads share one
arena, since they wait far more than they allocate.

With 100,000 POSIX locks a full collection would stop the loop for a tenth of a second. So the survivors of a slow one
are frozen, and are examined again only an hour later. Reference counting still frees them at once.
"""

import asyncio
import ctypes
import gc
import sys
import time
from collections.abc import Coroutine
from contextlib import suppress
from typing import Any, Final, TypeVar

YOUNG_THRESHOLD: Final = 200
"""Allocations minus deallocations that trigger a collection of the young generation."""
SECONDS: Final = 1.0
"""Delay from a young collection to the full one, and therefore the minimum interval between full collections."""
SLOW_COLLECTION: Final = 0.01
"""If a full collection takes more CPU seconds than this, its survivors are frozen."""
FROZEN_SECONDS: Final = 3600.0
_FULL: Final = 2
INTERNED_STRINGS: Final = 50_000
"""Strings interned and freed at startup. In a program of this size, the table is rebuilt after at most 44,000."""
TRIM_THRESHOLD: Final = 4 << 20
"""Free bytes that may stay at the top of the heap (M_TRIM_THRESHOLD)."""
_MAPPED: Final = 320 << 10
"""Size from which a block gets its own mapping: larger than asyncio's buffer, smaller than the intern table."""
_M_ARENA_MAX: Final = -8
_M_MMAP_THRESHOLD: Final = -3
_M_TRIM_THRESHOLD: Final = -1

R = TypeVar("R")


def tune() -> None:
    """Make all threads share one heap of stable size, and grow the intern table to its final size.

    Call it once, before the first thread starts. The heap is tuned only with glibc.
    """
    with suppress(OSError, AttributeError):
        mallopt = ctypes.CDLL(None).mallopt
        for option, value in ((_M_ARENA_MAX, 1), (_M_MMAP_THRESHOLD, _MAPPED), (_M_TRIM_THRESHOLD, TRIM_THRESHOLD)):
            mallopt(option, value)
    for number in range(INTERNED_STRINGS):
        sys.intern(f"hole {number}")


async def run_with_flat_memory(work: Coroutine[Any, Any, R]) -> R:
    """Run a daemon's main coroutine, and keep memory use flat while it runs.

    Args:
        work: everything that the daemon does from here on.

    Returns:
        The result of `work`.
    """
    loop = asyncio.get_running_loop()
    due = thaw_due = False

    def tidy() -> None:
        nonlocal due, thaw_due
        began = time.thread_time()
        gc.collect()
        due = False
        if time.thread_time() - began > SLOW_COLLECTION:
            gc.freeze()
            if not thaw_due:
                thaw_due = True
                loop.call_later(FROZEN_SECONDS, thaw)

    def thaw() -> None:
        nonlocal thaw_due
        thaw_due = False
        gc.unfreeze()
        gc.collect()
        gc.freeze()

    def plan() -> None:
        # Delay it, so that it does not interrupt the work that triggered it, which may be recovery of a failed node.
        loop.call_later(SECONDS, tidy)

    def looked(phase: str, info: dict[str, int]) -> None:
        # This can run in any thread at any point, and a collection started within a collection does nothing.
        nonlocal due
        if phase == "stop" and info["generation"] < _FULL and not due:
            due = True
            with suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(plan)

    before = gc.get_threshold()
    gc.collect()
    gc.freeze()
    gc.callbacks.append(looked)
    gc.set_threshold(YOUNG_THRESHOLD)
    try:
        return await work
    finally:
        gc.set_threshold(*before)
        gc.callbacks.remove(looked)
        gc.unfreeze()
