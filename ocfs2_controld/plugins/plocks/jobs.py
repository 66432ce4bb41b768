"""Runs the work on POSIX locks in order and in slices, so that membership and recovery never wait long for the loop."""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine
from time import monotonic
from typing import Final

from ocfs2_controld.plugins.plocks.questions import Question
from ocfs2_controld.plugins.plocks.records import Steps

SLICE: Final = 0.001
"""Seconds of work after which the event loop gets control."""
RECOVERY_PAUSE: Final = 0.009
"""Seconds between two slices during a recovery, which leaves it nine tenths of the time."""
MAX_BACKLOG: Final = 1000
"""The number of waiting jobs from which on there is no pause, so that the messages of other nodes cannot pile up."""
_UNTIMED_STEPS: Final = 8  # on some machines a look at the clock costs as much as a request


class JobQueue:
    """A queue of jobs, which it runs one at a time and in slices.

    Args:
        in_recovery: returns whether the daemon has more urgent work.
        on_error: takes the exception of a job. No job runs after it.
        consult: answers a job's question. No job runs meanwhile.
    """

    def __init__(
        self,
        in_recovery: Callable[[], bool],
        on_error: Callable[[Exception], None],
        consult: Callable[[Question], Coroutine[None, None, None]] | None = None,
    ) -> None:
        self._in_recovery, self._on_error = in_recovery, on_error
        self._consult = consult
        self._consulting: asyncio.Task[None] | None = None
        self._jobs: deque[Steps] = deque()
        self._worked = 0.0  # seconds since the last pause
        self._timer: asyncio.TimerHandle | None = None
        self._closed = False

    def submit(self, job: Steps) -> None:
        """Queue a job. If the queue is idle, it starts within this call."""
        if not self._closed:
            self._jobs.append(job)
            if len(self._jobs) == 1:
                self._run()

    @property
    def idle(self) -> bool:
        """Whether the queue is open and empty, so that the caller may do work at once, outside the queue."""
        return not self._jobs and not self._closed

    @property
    def others_wait(self) -> bool:
        """Whether a job waits behind the one that is running."""
        return len(self._jobs) > 1

    def fail(self, error: Exception) -> None:
        """Close the queue, and report the exception of a job or of work that was done outside the queue."""
        self.close()
        self._on_error(error)

    def close(self) -> None:
        """Abandon all jobs where they are. The journal makes that as safe as a crash."""
        self._closed = True
        self._jobs.clear()
        if self._timer:
            self._timer.cancel()
        if self._consulting:
            self._consulting.cancel()

    def _run(self) -> None:
        jobs, steps, last = self._jobs, 0, 0.0
        try:
            while jobs:
                for question in jobs[0]:
                    if question is not None and self._consult:
                        self._consulting = asyncio.create_task(self._consult(question), name="POSIX locks")
                        self._consulting.add_done_callback(self._consulted)
                        return
                    steps += 1
                    if steps >= _UNTIMED_STEPS:
                        now = monotonic()
                        self._worked, last = self._worked + now - (last or now), now
                        if self._worked >= SLICE:
                            self._pause()
                            return
                jobs.popleft()
        except Exception as error:  # noqa: BLE001 (handed on)
            self.fail(error)

    def _consulted(self, task: "asyncio.Task[None]") -> None:
        self._consulting = None
        if not task.cancelled() and isinstance(error := task.exception(), Exception):
            self.fail(error)
        self._run()

    def _pause(self) -> None:
        self._worked = 0.0
        delay = RECOVERY_PAUSE if len(self._jobs) < MAX_BACKLOG and self._in_recovery() else 0
        self._timer = asyncio.get_running_loop().call_later(delay, self._run)
