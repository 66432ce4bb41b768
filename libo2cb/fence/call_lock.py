"""Shows a later daemon that a fence call is still running.

An agent outlives the daemon that has started it. It inherits a lock on a file in the run directory, one for each
target, and the kernel frees that lock when the agent ends.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from contextvars import ContextVar
from pathlib import Path
from typing import Final

_PREFIX: Final = "fence-call."

INHERITED: Final[ContextVar[tuple[int, ...]]] = ContextVar("inherited", default=())
"""The descriptors that the programs of this thread's fence call inherit."""


@contextmanager
def held(run_dir: Path, node: int) -> Iterator[None]:
    """Hold the lock for a call against this node. A full run directory must not stop the fence."""
    with ExitStack() as stack:
        with suppress(OSError):
            descriptor = os.open(run_dir / f"{_PREFIX}{node}", os.O_RDONLY | os.O_CREAT, 0o600)
            stack.callback(os.close, descriptor)
            fcntl.flock(descriptor, fcntl.LOCK_SH)
            # Closing is not enough: a child that the agent has left behind may keep the descriptor.
            stack.callback(fcntl.flock, descriptor, fcntl.LOCK_UN)
            stack.callback(INHERITED.reset, INHERITED.set((descriptor,)))
        yield


def targets(run_dir: Path) -> frozenset[int]:
    """The nodes against which a call is running."""
    found = set()
    for path in run_dir.glob(f"{_PREFIX}*"):
        with suppress(OSError, ValueError), path.open("rb") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                found.add(int(path.name.removeprefix(_PREFIX)))
    return frozenset(found)
