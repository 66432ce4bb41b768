"""Asks a question about many processes, where the answer for one that hangs on a filesystem may never come."""

import threading
import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Final, TypeVar

_T = TypeVar("_T")

LATE_SECONDS: Final = 3.0
"""How long the slow answers are waited for, all together."""
_TURN_SECONDS: Final = 0.05


def ask_each(pids: Iterable[int], question: Callable[[int], _T], pending: set[int] | None = None) -> dict[int, _T]:
    """Return the answers by pid. A process is left out if its question hangs, or raises OSError.

    Each question runs in a thread, which is left behind if it hangs. A daemon therefore passes the same `pending`
    each time. It holds the processes that have not answered yet, and those are not asked again.
    """
    unanswered = set() if pending is None else pending
    answers: dict[int, _T] = {}

    def ask(pid: int) -> None:
        with suppress(OSError):  # it has exited
            answers[pid] = question(pid)
        unanswered.discard(pid)

    slow = []
    for pid in pids:
        if pid in unanswered:
            continue
        unanswered.add(pid)
        thread = threading.Thread(target=ask, args=(pid,), daemon=True)
        try:
            thread.start()
        except RuntimeError:  # no thread is left, which is no reason to do without the answer
            ask(pid)
            continue
        thread.join(_TURN_SECONDS)
        if thread.is_alive():
            slow.append(thread)
    deadline = time.monotonic() + LATE_SECONDS
    for thread in slow:
        thread.join(max(deadline - time.monotonic(), 0))
    return answers.copy()
