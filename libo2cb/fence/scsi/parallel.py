"""Asks all paths of a disk at once, so that a dead one delays nothing for long."""

import threading
import time
from collections.abc import Callable, Sequence
from contextvars import copy_context
from queue import Empty, SimpleQueue
from typing import Final, TypeVar

T = TypeVar("T")

LATE_SECONDS = 5.0
"""A path counts as dead if it has not answered this long after another one has."""
_hanging: Final[set[str]] = set()
"""The paths that were given up and have still not answered. They get no further command meanwhile."""


def on_each(paths: Sequence[str], ask: Callable[[str], T], works: Callable[[T], bool]) -> dict[str, T]:
    """The answers by path, in the order given, without those that are late. There is at least one. Blocks.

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

    for path in asked:
        try:
            threading.Thread(target=copy_context().run, args=(work, path), name=path, daemon=True).start()
        except RuntimeError:  # a fence has to work on a node that is short of threads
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
