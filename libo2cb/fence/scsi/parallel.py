"""Asks many disks, and all paths of each, at the same time. So neither their number nor a dead path adds much time.

A thread waits for each command, which may be a process. A node that is short of either sends the commands one by one.
"""

import resource
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from contextvars import copy_context
from queue import Empty, SimpleQueue
from typing import Final, TypeVar

from libo2cb.fence.secret_file import DeviceError

T = TypeVar("T")
Item = TypeVar("Item")

MAX_COMMANDS: Final = 256
"""The most commands that one call of `on_all` waits for at a time. Those on dead paths come on top, one for each."""
MAX_DISKS: Final = 64
"""The most disks that one call of `on_all` works on at a time."""
_DESCRIPTORS: Final = 8
"""The open files that are allowed for each command, out of this process's limit."""
SHORTAGE_SECONDS = 10.0
"""For how long a program that could not be started is tried again. No threads are started meanwhile."""
LATE_SECONDS = 5.0
"""The time after another path's answer at which a path that has not answered counts as dead."""
_hanging: Final[set[str]] = set()
"""The paths that were given up and have still not answered. They get no further command meanwhile."""


class NotStarted(OSError):
    """This node could not start the program for a command. That says nothing about the path, which must be asked."""


class _Threads:
    """Starts threads, except during a shortage: they count against the same limits as processes."""

    def __init__(self) -> None:
        self.none_until = 0.0
        self.in_a_row = threading.Lock()

    def start(self, work: Callable[..., None], *arguments: object) -> threading.Thread | None:
        if time.monotonic() >= self.none_until:
            thread = threading.Thread(target=copy_context().run, args=(work, *arguments), name="disks", daemon=True)
            with suppress(RuntimeError):
                thread.start()
                return thread
        return None


_threads: Final = _Threads()


def on_all(work: Callable[[Item], T], items: Sequence[Item], *, paths: int = 1) -> list[T]:
    """Call `work` for several disks at a time, and return the results in order. Blocks until all calls have ended.

    Args:
        work: it is called again if it raises NotStarted. Any other exception is passed on.
        items: one for each disk.
        paths: the most commands that one call of `work` sends at a time.

    Raises:
        DeviceError: this node cannot start any program.
    """
    waiting, results, errors = deque(range(len(items))), dict[int, T](), dict[int, Exception]()

    def serve() -> None:
        with suppress(IndexError):  # none is waiting any more
            while True:
                index = waiting.popleft()
                try:
                    results[index] = work(items[index])
                except NotStarted:
                    _threads.none_until = time.monotonic() + SHORTAGE_SECONDS
                    return
                except Exception as error:  # noqa: BLE001 (raised again below)
                    errors[index] = error

    commands = min(MAX_COMMANDS, resource.getrlimit(resource.RLIMIT_NOFILE)[0] // _DESCRIPTORS)
    helpers = [_threads.start(serve) for _ in range(min(len(items), MAX_DISKS, commands // paths) - 1)]
    serve()
    for thread in filter(None, helpers):
        thread.join()
    if errors:
        raise errors[min(errors)]
    return [results[index] if index in results else _without_threads(work, item) for index, item in enumerate(items)]


def _without_threads(work: Callable[[Item], T], item: Item) -> T:
    end = time.monotonic() + SHORTAGE_SECONDS
    while True:
        _threads.none_until = time.monotonic() + SHORTAGE_SECONDS
        try:
            return work(item)
        except NotStarted as error:
            if time.monotonic() >= end:
                raise DeviceError(str(error), "free memory or processes on this node") from error
            time.sleep(0.1)  # the threads of other callers are still ending


def on_each(paths: Sequence[str], ask: Callable[[str], T], works: Callable[[T], bool]) -> dict[str, T]:
    """Ask all paths of one disk at once. Blocks.

    Returns the answers by path, in the order given, without those that are late. There is at least one.

    Args:
        ask: ends by a time-out of its own.
        works: whether an answer is the disk's, and not a failure of the path.
    """
    asked = [path for path in paths if path not in _hanging] or list(paths)
    if len(asked) == 1:
        return {asked[0]: ask(asked[0])}
    arrived: SimpleQueue[tuple[str, T | Exception]] = SimpleQueue()
    running, lock = set(asked), threading.Lock()

    def work(path: str) -> None:
        try:
            arrived.put((path, ask(path)))
        except Exception as error:  # noqa: BLE001 (raised again by the caller)
            arrived.put((path, error))
        with lock:
            running.discard(path)
            _hanging.discard(path)

    # The paths of a disk start together. On a busy node, one that queued behind all other disks would seem to be late.
    with _threads.in_a_row:
        left = [path for path in asked if not _threads.start(work, path)]
    for path in left:
        work(path)
    answers = _collect(arrived, len(asked), works)
    with lock:
        _hanging.update(running - answers.keys())
    return {path: answers[path] for path in asked if path in answers}


def _collect(arrived: "SimpleQueue[tuple[str, T | Exception]]", count: int, works: Callable[[T], bool]) -> dict[str, T]:
    answers: dict[str, T] = {}
    deadline = None
    while len(answers) < count:
        try:
            path, answer = arrived.get(timeout=None if deadline is None else max(0.0, deadline - time.monotonic()))
        except Empty:
            break
        if isinstance(answer, Exception):
            raise answer
        answers[path] = answer
        if deadline is None and works(answer):
            deadline = time.monotonic() + LATE_SECONDS
    return answers
