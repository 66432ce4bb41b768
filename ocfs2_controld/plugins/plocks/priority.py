"""Lends the event loop's thread corosync's real-time priority, for a few milliseconds at a time.

After each message corosync passes the token round many times, at real-time priority. Where both share a processor, that
interrupts a hand-over again and again. At equal priority the token waits instead. dlm_controld has that priority all
the time. Here it must stay short, because any user can keep the lock service busy.
"""

import os
from collections.abc import Callable
from contextlib import suppress
from typing import Final

_NOT_INHERITED: Final = os.SCHED_RESET_ON_FORK
"""The flag that keeps new threads from inheriting the priority.

It stays set, because clearing it takes a capability that raising the priority may not.
"""


class RealTime:
    """A context in which the thread has real-time priority.

    It does nothing if the priority is 0 or is refused, or if the thread has another scheduling policy.
    """

    def __init__(self, priority: Callable[[], int]) -> None:
        self._priority = priority
        self._is_raised = False

    def __enter__(self) -> None:
        if (priority := self._priority()) and os.sched_getscheduler(0) & ~_NOT_INHERITED == os.SCHED_OTHER:
            with suppress(OSError):  # as in a cgroup without a real-time budget
                os.sched_setscheduler(0, os.SCHED_RR | _NOT_INHERITED, os.sched_param(priority))
                self._is_raised = True

    def __exit__(self, *_: object) -> None:
        if self._is_raised:
            self._is_raised = False
            os.sched_setscheduler(0, os.SCHED_OTHER | _NOT_INHERITED, os.sched_param(0))
