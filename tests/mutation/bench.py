"""Applies each mutation to a copy of the tree, and finds the test that catches it."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from enum import Enum
from importlib.util import cache_from_source
from multiprocessing.pool import ThreadPool
from pathlib import Path
from queue import SimpleQueue

from tests.cluster.simulated import O2CB
from tests.mutation.catalog import Mutation
from tests.mutation.noticed import NOTICED
from tests.mutation.trial import FINE
from tests.simulation.scheduler import STEPS

ROOT = Path(__file__).parents[2]
PACKAGES = ("libo2cb", "protocol", "o2cb_controld", "ocfs2_controld")
TESTS = (
    "invariants",
    "cluster",
    "simulation",
    "transcripts",
    "mutation",
    "unit",
    "kernel",
    "support",
    "releases",
    "search",
)
LIMIT = 240
"""CPU seconds for one trial; on a busy machine it may take longer by the clock."""
PATIENCE = 20
"""The wall-clock limit of a trial, as a multiple of its CPU limit."""
SEEDS = (0, 100)
"""The half-open range of seeds for a full run."""
SHORT_SEEDS = (0, 25)
"""The range for a short run, used only if the test that caught a mutation last time misses it."""


class CatalogError(ValueError):
    """The text that a mutation replaces is missing, or occurs more than once."""


class Verdict(Enum):
    """The result of one trial."""

    CAUGHT = "caught"
    MISSED = "missed"
    UNDECIDED = "undecided"  # timed out or could not start: neither caught nor missed


@dataclass(frozen=True, slots=True)
class Finding:
    """The outcome of a trial.

    Attributes:
        verdict: whether the mutation was caught.
        by: the test that caught it, or why it is undecided.
    """

    verdict: Verdict
    by: str = ""


@dataclass(frozen=True, slots=True)
class Trial:
    """What to run.

    Attributes:
        seeds: the half-open range of seeds.
        steps: steps for each seed.
        transcripts: whether transcripts and unit tests run before the seeds.
        hints: whether to start with the test that caught the mutation last time.
        limit: CPU seconds after which a trial is undecided.
    """

    seeds: tuple[int, int] = SEEDS
    steps: int = STEPS
    transcripts: bool = True
    hints: bool = True
    limit: int = LIMIT


def applied(mutation: Mutation, text: str) -> str:
    """Return the text of the file with the mutation applied.

    Raises:
        CatalogError: the text to be replaced does not occur exactly once.
    """
    count = text.count(mutation.old)
    if count != 1:
        raise CatalogError(f"{mutation.name}: its text occurs {count} times in {mutation.file}; adapt the catalog")
    return text.replace(mutation.old, mutation.new)


@contextmanager
def tree() -> Iterator[Path]:
    """A temporary copy of the controllers and of their tests."""
    with tempfile.TemporaryDirectory(prefix="mutation-") as name:
        copy = Path(name)
        skip = shutil.ignore_patterns("__pycache__")
        for package in PACKAGES:
            shutil.copytree(ROOT / package, copy / package, ignore=skip)
        (copy / ".git").symlink_to(ROOT / ".git")  # some mutations show only beside an earlier release
        (copy / "tests").mkdir()
        shutil.copy(ROOT / "pyproject.toml", copy)
        shutil.copy(ROOT / "tests" / "__init__.py", copy / "tests")
        for package in TESTS:
            shutil.copytree(ROOT / "tests" / package, copy / "tests" / package, ignore=skip)
        yield copy


def tried(copy: Path, mutation: Mutation | None, trial: Trial) -> Finding:
    """Run a trial with this mutation, or on the unmodified tree for None. The copy is restored afterwards.

    Raises:
        CatalogError: the mutation does not apply to the tree.
    """
    if mutation is None:
        # Every test that may catch a mutation must pass without it, including the seeds and tests that are only hints.
        return _run(copy, trial, O2CB, sorted(set(NOTICED.values())) if trial.hints else [], every=True)
    path = copy / mutation.file
    before = path.read_text()
    _write(path, applied(mutation, before))
    hints = [NOTICED[mutation.name]] if trial.hints and mutation.name in NOTICED else []
    try:
        return _run(copy, trial, mutation.file.partition("/")[0], hints)
    finally:
        _write(path, before)


def _write(path: Path, text: str) -> None:
    """Write a file and remove its bytecode, which Python would reuse after an edit with the same size and mtime."""
    path.write_text(text)
    Path(cache_from_source(str(path))).unlink(missing_ok=True)


def tried_all(mutations: Sequence[Mutation], trial: Trial, jobs: int) -> Iterator[tuple[Mutation, Finding]]:
    """Try mutations in parallel, each in its own copy, and yield the results in the given order.

    Raises:
        CatalogError: a mutation does not apply to the tree.
    """
    with ExitStack() as stack:
        copies: SimpleQueue[Path] = SimpleQueue()
        for _ in range(jobs):
            copies.put(stack.enter_context(tree()))

        def one(mutation: Mutation) -> tuple[Mutation, Finding]:
            copy = copies.get()
            try:
                return mutation, tried(copy, mutation, trial)
            finally:
                copies.put(copy)

        with ThreadPool(jobs) as pool:
            yield from pool.imap(one, mutations)


def _run(copy: Path, trial: Trial, controller: str, hints: Sequence[str], *, every: bool = False) -> Finding:
    limit = trial.limit * (4 if every else 1)
    # The limit applies from the first import, because a mutation may be in code that runs at import time.
    command = ["prlimit", f"--cpu={limit}", sys.executable, "-m", "tests.mutation.trial"]
    command += ["--steps", str(trial.steps)]
    command += ["--seeds", *map(str, trial.seeds), "--controller", controller]
    if not trial.transcripts:
        command.append("--without-transcripts")
    if hints:
        command += ["--first", *hints]
    # Without the copy's bytecode, each trial would spend most of its time compiling.
    environ = {name: value for name, value in os.environ.items() if name != "PYTHONDONTWRITEBYTECODE"}
    try:
        done = subprocess.run(
            command, cwd=copy, env=environ, capture_output=True, text=True, timeout=limit * PATIENCE, check=False
        )
    except subprocess.TimeoutExpired:
        return Finding(Verdict.UNDECIDED, f"no end within {limit * PATIENCE} s")
    if done.returncode in {-signal.SIGXCPU, -signal.SIGKILL}:
        return Finding(Verdict.UNDECIDED, f"no end within {limit} s of work")
    output = done.stdout.strip()
    if done.returncode:
        why = (done.stderr.strip().splitlines() or ["no error message"])[-1]
        return Finding(Verdict.UNDECIDED, f"it does not run: {why}")
    return Finding(Verdict.MISSED) if output == FINE else Finding(Verdict.CAUGHT, output)
