"""Runs in a guest: what the programs with scenes share. scenes.py starts them."""

import errno
import json
import os
import shutil
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.real.vm.images.durability import FILE, Trials


def until(condition: Callable[[], object]) -> None:
    """Wait for it. The host limits the time of the whole program."""
    while not condition():
        time.sleep(0.01)


def outcome(call: Callable, *arguments: object) -> str:
    """The name of its error, or "ok"."""
    try:
        call(*arguments)
    except OSError as error:
        return errno.errorcode[error.errno]
    return "ok"


@contextmanager
def opened(flags: int = 0, path: Path = FILE) -> Iterator[int]:
    """A descriptor for reading and writing."""
    descriptor = os.open(path, os.O_RDWR | flags)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


class Stage(Trials):
    """Each public method of a subclass is a scene."""

    @classmethod
    def play(cls) -> None:
        """The input is a job in JSON, and the last line of the output has the result of each scene."""
        job = json.load(sys.stdin)
        wanted = job.pop("scenes")
        job["writer"] = shutil.copy(job["writer"], "/run")  # other users cannot reach the cache
        stage, results = cls(**job), []
        for name, *arguments in wanted:
            results.append(getattr(stage, name)(*arguments))
            print(name, arguments, results[-1], flush=True)
        print(json.dumps(results))
