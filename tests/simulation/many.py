"""Runs many seeds on all processors."""

import os
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from multiprocessing import get_context

from tests.simulation.one_victim import styles_of
from tests.simulation.scheduler import STEPS, Run
from tests.simulation.shrink import failure_of

BLOCK = 25
"""The number of seeds that one process runs as a batch."""


def failures(first: int, last: int, steps: int = STEPS, kind: type[Run] = Run) -> list[str]:
    """Run the half-open range of seeds in each style of this driver, and return a line for each run that fails."""
    return [
        f"seed {seed}, style {style}: {type(failure).__name__}: {failure}"
        for seed in range(first, last)
        for style, run in styles_of(kind).items()
        if (failure := failure_of(run(seed, steps=steps)))
    ]


def everywhere(first: int, last: int, kind: type[Run] = Run) -> Iterator[str]:
    """Like `failures`, with one process for each processor."""
    starts = range(first, last, BLOCK)
    # Spawn, because a process forked from a test runner would inherit its threads' state and its descriptors.
    with ProcessPoolExecutor(os.cpu_count(), mp_context=get_context("spawn")) as pool:
        for found in pool.map(partial(failures, kind=kind), starts, [min(n + BLOCK, last) for n in starts]):
            yield from found


def in_all_styles(kind: type[Run], seeds: range) -> list[Run]:
    """The runs of these seeds, which have yet to go."""
    return [run(seed) for seed in seeds for run in styles_of(kind).values()]
