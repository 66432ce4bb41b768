"""Run files of the tests that CI leaves out, beginning with those that have not run for longest.

Start it in the root of a clone. Each file's result and times go into the record as soon as they are known, so that the
next run goes on with other files. The exit code is 1 if a test has failed.
"""

import argparse
import ast
import math
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import psutil

from tests.apart import record, schedule
from tests.apart.record import LastRun

_PYTEST: Final = (sys.executable, "-m", "pytest", "-m", "apart and not series")
LOGS: Final = Path("build/apart")
_SAMPLE_SECONDS: Final = 2.0


def _options(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.apart", description=__doc__)
    add = parser.add_argument
    add("paths", nargs="*", metavar="PATH", help="only these files and folders")
    add("--minutes", type=float, default=math.inf, help="after which no further file begins")
    add("--jobs", type=int, choices=range(1, 65), metavar="N", default=64, help="at most so many files at a time")
    add("--all", action="store_true", help="the longest first, and exit with 1 also if a test is skipped")
    add("--list", action="store_true", help="run nothing, but print the files in their order, and what each tests")
    add("--record", type=Path, default=record.RECORD)
    return parser.parse_args(argv)


def _files(paths: Sequence[str]) -> set[str]:
    # Unlike -q, this is not cancelled by a -v in PYTEST_ADDOPTS, with which no line would name a test.
    listing = ("--collect-only", "--verbosity=-1")
    done = subprocess.run((*_PYTEST, *listing, *paths), check=False, capture_output=True, text=True)
    if done.returncode:
        sys.exit(f"{done.stdout}{done.stderr}pytest has found no tests marked `apart` there, or cannot load them.")
    return {line.partition("::")[0] for line in done.stdout.splitlines() if "::" in line}


def _log(file: str) -> Path:
    return LOGS / f"{file.replace('/', '-')}.log"


def commit() -> str:
    """The commit, with a plus sign if anything but the records of test runs has been edited since."""

    def git(*words: str) -> str:
        return subprocess.run(("git", *words), check=True, stdout=subprocess.PIPE, text=True).stdout.strip()

    edited = git("status", "--porcelain", "--untracked-files=no", "--", ":!*record.tsv", ":!*results.jsonl")
    return git("rev-parse", "--short", "HEAD") + ("+" if edited else "")


def _wait(process: subprocess.Popen[bytes]) -> float:
    """Wait for its end, and return the processor seconds of all its processes.

    They are sampled, because the kernel does not add the time of a killed guest's programs to any parent.
    """
    root, total, last = psutil.Process(process.pid), 0.0, 0.0
    while process.poll() is None:
        now = 0.0
        for each in (root, *root.children(recursive=True)):
            with suppress(psutil.Error):
                now += sum(each.cpu_times()[:4])
        total, last = total + max(0.0, now - last), now
        with suppress(subprocess.TimeoutExpired):
            process.wait(_SAMPLE_SECONDS)
    return total


def _run(last: LastRun) -> LastRun:
    tested, began, start = commit(), datetime.now(UTC), time.monotonic()
    with tempfile.NamedTemporaryFile(suffix=".xml") as report, _log(last.file).open("w") as log:
        command = (*_PYTEST, "--durations=10", f"--junit-xml={report.name}", last.file)
        with subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log) as process:
            processor = _wait(process)
        outcome = "failed" if process.returncode else "skipped" if b'type="pytest.skip"' in report.read() else "passed"
    run = last._replace(began=f"{began:%FT%TZ}", outcome=outcome)
    if outcome != "passed":
        return run  # its times would say little about the next run
    return run._replace(last_passed=tested, seconds=f"{time.monotonic() - start:.0f}", processor=f"{processor:.0f}")


def _run_all(due: Sequence[LastRun], processors: int, jobs: int, end: float) -> Iterator[LastRun]:
    """The results as they become known. After the time `end` no file begins, but the first always does."""
    LOGS.mkdir(parents=True, exist_ok=True)
    waiting, running = list(due), dict[Future[LastRun], LastRun]()
    with ThreadPoolExecutor(jobs) as pool:
        while waiting or running:
            while len(running) < jobs and (run := schedule.next_to_begin(waiting, running.values(), processors)):
                print(f"running  {run.file}", flush=True)
                waiting.remove(run)
                running[pool.submit(_run, run)] = run
            for ended in wait(running, return_when=FIRST_COMPLETED).done:
                del running[ended]
                yield ended.result()
            if time.monotonic() > end:
                waiting.clear()


def _list(runs: Sequence[LastRun]) -> None:
    for run in runs:
        print(f"{run.outcome:8} {run.began:21} last passed: {run.last_passed:10} {run.file}")
        if text := ast.get_docstring(ast.parse(Path(run.file).read_text())):
            print(f"    {text.splitlines()[0]}")


def main(argv: Sequence[str] | None = None) -> int:
    """Do what the command line says."""
    options = _options(argv)
    end, processors = time.monotonic() + 60 * options.minutes, len(os.sched_getaffinity(0))
    due, outcomes = schedule.longest_first(record.rows_of(_files(options.paths), record.read(options.record))), {}
    if not options.all:
        due.sort(key=lambda run: run.began)
    if options.list:
        _list(due)
        return 0
    for run in _run_all(due, processors, options.jobs, end):
        record.update(options.record, run)
        outcomes[run.file] = run.outcome
        minutes = schedule.minutes((each for each in due if each.file not in outcomes), processors, options.jobs)
        result = f" in {run.seconds} s" if run.outcome == "passed" else f"; see {_log(run.file)}"
        progress = f"{len(outcomes)} of {len(due)}, about {minutes:.0f} minutes to go"
        print(f"{run.outcome:8} {run.file}{result} ({progress})", flush=True)
    passed = [*outcomes.values()].count("passed")
    print(f"{passed} of {len(due)} files have passed on {commit()}. Commit {options.record}.")
    return int(passed < len(due) if options.all else "failed" in outcomes.values())


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("Interrupted. The files that have ended are in the record.")
