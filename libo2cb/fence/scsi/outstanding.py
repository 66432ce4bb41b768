"""Remembers the commands that have timed out and are still in the kernel, so that no more pile up behind them.

While the array is away, the kernel holds a command for many minutes, and not even SIGKILL ends its process. The next
command to that path waits here instead, which costs neither a process nor memory.
"""

import os
import threading
import time
from collections.abc import Callable, Sequence
from typing import Final

from libo2cb.fence import runner
from libo2cb.fence.runner import MAX_OUTPUT_BYTES, FenceResult

_POLL_SECONDS: Final = 0.2


class Outstanding:
    """The outstanding commands of one kind, by the path to which they were sent. Any thread may use it."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._commands: list[tuple[str, Callable[[], bool]]] = []

    def add(self, path: str, has_ended: Callable[[], bool]) -> None:
        """Remember a command until `has_ended` returns true. That function must not block, and is then dropped."""
        with self._lock:
            self._commands.append((os.path.realpath(path), has_ended))

    def wait(self, path: str, deadline: float) -> bool:
        """Wait until no command is outstanding on a path. Return False if the monotonic clock reaches the deadline."""
        while self._has_any(path):
            if time.monotonic() >= deadline:
                return False
            time.sleep(_POLL_SECONDS)
        return True

    def _has_any(self, path: str) -> bool:
        with self._lock:
            self._commands = [(device, has_ended) for device, has_ended in self._commands if not has_ended()]
            devices = {device for device, _ in self._commands}
        return bool(devices) and os.path.realpath(path) in devices


ioctls: Final = Outstanding()
"""The outstanding commands of sg_io.py.

A new ioctl does not wait for an outstanding program, because a disk that holds a read back can still report a fence.
"""
_programs: Final = Outstanding()


def execute(
    path: str, title: str, command: Sequence[str], timeout: float, *, given: bytes = b"", kept: int = MAX_OUTPUT_BYTES
) -> FenceResult:
    """Run a program as `runner.execute` does, but only once no command is outstanding on the path that it uses."""
    deadline = time.monotonic() + timeout
    if not (ioctls.wait(path, deadline) and _programs.wait(path, deadline)):
        return FenceResult(None, "", timeout, f"{path} has still not answered an earlier command")
    return runner.execute(
        title,
        command,
        timeout,
        given=given,
        kept=kept,
        if_unkillable=lambda process: _programs.add(path, lambda: process.poll() is not None),
    )
