"""Decides which files run side by side, from the processor time that they took last. Pure."""

import math
from collections.abc import Collection, Iterable
from typing import Final

from tests.apart.record import LastRun

ALONE: Final = ("tests/simulation/", "tests/search/", "tests/mutation/")
"""They start a process for each processor, and would starve a guest."""
_LEAST_LOAD: Final = 0.5
"""A file that mostly waits still needs a processor at times, such as for a boot."""
_UNKNOWN_SECONDS: Final = 300


def seconds(run: LastRun) -> int:
    """How long a file is expected to take."""
    return max(1, int(run.seconds or _UNKNOWN_SECONDS))


def load(run: LastRun, processors: int) -> float:
    """How many processors it is expected to keep busy."""
    if run.file.startswith(ALONE):
        return processors
    return min(processors, max(_LEAST_LOAD, int(run.processor) / seconds(run))) if run.processor else 1


def longest_first(runs: Iterable[LastRun]) -> list[LastRun]:
    """So that no long file is left to run by itself at the end."""
    return sorted(runs, key=lambda run: (-seconds(run), run.file))


def next_to_begin(waiting: Iterable[LastRun], running: Collection[LastRun], processors: int) -> LastRun | None:
    """The first that fits beside those that run."""
    free = processors - sum(load(run, processors) for run in running)
    return next((run for run in waiting if load(run, processors) <= free), None)


def minutes(runs: Iterable[LastRun], processors: int, jobs: float = math.inf) -> float:
    """How long these files take together, if each takes as long as it did last."""
    waiting, ends, now = longest_first(runs), {}, 0
    while waiting or ends:
        if len(ends) < jobs and (run := next_to_begin(waiting, ends, processors)):
            waiting.remove(run)
            ends[run] = now + seconds(run)
        else:
            now = ends.pop(min(ends, key=ends.get))
    return now / 60
