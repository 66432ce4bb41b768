"""The single thread on which a port makes the calls that may block on corosync."""

import asyncio
from collections.abc import Callable
from typing import TypeVar

from libo2cb import threads

R = TypeVar("R")


class Worker(threads.Worker):
    """Runs blocking calls one at a time on a single thread.

    While corosync hangs, one call blocks and the others queue behind it; no second thread is started.
    """

    def call(self, function: Callable[[], R]) -> "asyncio.Future[R]":
        """Make a call, as `do` does. Cancelling the future does not stop the call."""
        return self.do(function)
