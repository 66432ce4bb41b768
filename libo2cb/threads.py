"""Runs calls that may block indefinitely outside the event loop.

asyncio's executor is unsuitable: the loop, and then the interpreter, join its threads at exit, so one unresponsive
device would keep a daemon from ever exiting. The threads here end with the process.
"""

import asyncio
import contextlib
import errno
import threading
import time
from collections.abc import Callable
from queue import Empty, SimpleQueue
from typing import Any, Final, TypeVar

R = TypeVar("R")


def in_thread(call: Callable[[], R], name: str = "call") -> asyncio.Future[R]:
    """Run a call in its own thread. Call this from the running loop.

    It is meant for calls that may never return, as on a dead device: they delay no other call. A thread is reused after
    its call returns, because starting one takes time, and memory that the process may not release.

    Args:
        name: the thread's name, for debugging.

    Returns:
        A future with the call's result or exception, or with OSError (EAGAIN) if no thread could be started.
    """
    run, answer = _prepared(call)
    try:
        calls = _idle.pop()
    except IndexError:
        calls = SimpleQueue()
        if not _started(threading.Thread(target=_serve, args=(calls,), daemon=True), answer):
            return answer
    calls.put((name, run))
    return answer


def _started(thread: threading.Thread, answer: asyncio.Future[R]) -> bool:
    """Start the thread and return True, or fail the future and return False."""
    try:
        thread.start()
    except RuntimeError:
        answer.set_exception(OSError(errno.EAGAIN, "cannot start a thread"))
        return False
    return True


MAX_IDLE: Final = 4
"""Maximum number of idle threads kept for reuse."""
_idle: Final[list[SimpleQueue[tuple[str, Callable[[], None]]]]] = []
"""The call queues of the idle threads."""


def _serve(calls: SimpleQueue[tuple[str, Callable[[], None]]]) -> None:
    while True:
        threading.current_thread().name, run = calls.get()
        run()
        del run  # release whatever the call references
        if len(_idle) >= MAX_IDLE:
            return
        _idle.append(calls)


class Worker:
    """A single thread that runs calls one at a time, in the order submitted.

    Args:
        enter: called first on the thread. Tests use it to enter a node's namespaces.
    """

    def __init__(self, name: str, enter: Callable[[], None] | None = None) -> None:
        self._name = name
        self._enter = enter
        self._waiting: SimpleQueue[tuple[str, Callable[[], None]] | None] = SimpleQueue()
        self._thread: threading.Thread | None = None
        self._closed = False
        self._unanswered = 0
        self._current: tuple[str, float] | None = None

    def do(self, call: Callable[[], R], what: str = "") -> asyncio.Future[R]:
        """Queue a call behind all earlier ones. Call this from the running loop.

        Args:
            what: a description, such as "rmdir of node n3".

        Returns:
            A future with the call's result or exception, or with OSError (EAGAIN) if no thread could be started.
            Futures complete in call order. Those submitted after close(), or discarded by it, never complete.
        """
        run, answer = _prepared(call)
        if self._closed:
            return answer
        if self._thread is None:
            thread = threading.Thread(target=self._work, name=self._name, daemon=True)
            if not _started(thread, answer):
                return answer
            self._thread = thread
        self._unanswered += 1
        answer.add_done_callback(self._answered)
        self._waiting.put((what, run))
        return answer

    @property
    def idle(self) -> bool:
        """Whether all calls have completed, so that work done directly on the loop cannot overtake any."""
        return not self._unanswered

    def _answered(self, _: object) -> None:
        self._unanswered -= 1

    @property
    def in_progress(self) -> tuple[str, float] | None:
        """The running call's description and its duration so far in seconds; None if there is none."""
        current = self._current
        return None if current is None else (current[0], time.monotonic() - current[1])

    def clear(self) -> None:
        """Discard the queued calls. The running call continues."""
        with contextlib.suppress(Empty):
            while True:
                self._waiting.get_nowait()

    def end(self) -> None:
        """Let the thread exit after the queued calls."""
        if self._thread is not None:
            self._waiting.put(None)

    def close(self) -> None:
        """Discard the queued calls, and let the thread exit when its running call returns."""
        self._closed = True
        self.clear()
        self.end()

    def _work(self) -> None:
        if self._enter is not None:
            self._enter()
        while (call := self._waiting.get()) is not None:
            what, run = call
            self._current = (what, time.monotonic())
            run()
            self._current = None
            del call, run  # release whatever the call references: the thread may sleep for days


def _prepared(call: Callable[[], R]) -> tuple[Callable[[], None], asyncio.Future[R]]:
    """Return a function for a thread to run, and the future on the running loop that receives its result."""
    loop = asyncio.get_running_loop()
    answer: asyncio.Future[R] = loop.create_future()

    def tell(say: Callable[[Any], None], outcome: object) -> None:
        def on_loop() -> None:
            if not answer.done():
                say(outcome)

        with contextlib.suppress(RuntimeError):  # the loop is closed, so nobody awaits the result
            loop.call_soon_threadsafe(on_loop)

    def run() -> None:
        try:
            result = call()
        except BaseException as error:  # noqa: BLE001 (re-raised where the future is awaited)
            tell(answer.set_exception, error)
        else:
            tell(answer.set_result, result)

    return run, answer
