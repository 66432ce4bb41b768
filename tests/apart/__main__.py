"""Run the tests that CI leaves out, as far as they have not passed on the present source.

Start it in the root of a clone. Each file's result goes into the record as soon as it is known, so an interrupted run
can be resumed. The exit code is 1 while any file is left.
"""

import argparse
import ast
import math
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from tests.apart import record, source
from tests.apart.record import LastRun

_PYTEST: Final = (sys.executable, "-m", "pytest", "-m", "apart and not series")
LOGS: Final = Path("build/release-check")


def _options(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.apart", description=__doc__)
    add = parser.add_argument
    add("paths", nargs="*", metavar="PATH", help="only these files and folders")
    add("--minutes", type=float, default=math.inf, help="after which no further file begins")
    add("--jobs", type=int, choices=range(1, 65), metavar="N", default=2, help="files at a time (2)")
    add("--again", action="store_true", help="also run what has passed, and exit with 1 only if a test fails")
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


def _run(last: LastRun) -> LastRun:
    commit, digest, began, start = source.commit(), source.digest(), datetime.now(UTC), time.monotonic()
    with tempfile.NamedTemporaryFile(suffix=".xml") as report, _log(last.file).open("w") as log:
        command = (*_PYTEST, f"--junit-xml={report.name}", last.file)
        code = subprocess.run(command, check=False, stdin=subprocess.DEVNULL, stdout=log, stderr=log).returncode
        outcome = "failed" if code else "skipped" if b'type="pytest.skip"' in report.read() else "passed"
    passed = commit if outcome == "passed" else last.last_passed
    return LastRun(last.file, f"{began:%FT%TZ}", f"{time.monotonic() - start:.0f}", outcome, passed, digest)


def _run_all(due: Sequence[LastRun], jobs: int, end: float) -> Iterator[LastRun]:
    """The results as they become known. After the time `end` no file begins, but the first always does."""
    LOGS.mkdir(parents=True, exist_ok=True)
    waiting, running = list(due), set[Future[LastRun]]()
    with ThreadPoolExecutor(jobs) as pool:
        while waiting or running:
            while waiting and len(running) < jobs:
                print(f"running  {waiting[0].file}", flush=True)
                running.add(pool.submit(_run, waiting.pop(0)))
            ended, running = wait(running, return_when=FIRST_COMPLETED)
            yield from (each.result() for each in ended)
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
    end, files = time.monotonic() + 60 * options.minutes, _files(options.paths)

    def left(*, again: bool = False) -> list[LastRun]:
        runs, digest = record.longest_unrun_first(files, record.read(options.record)), source.digest()
        return [run for run in runs if again or (run.outcome, run.source) != ("passed", digest)]

    due, outcomes = left(again=options.again), {}
    if options.list:
        _list(due)
        return 0
    for run in _run_all(due, options.jobs, end):
        record.update(options.record, run)
        outcomes[run.file] = run.outcome
        minutes = sum(int(each.seconds or 0) for each in due if each.file not in outcomes) / 60 / options.jobs
        see = "" if run.outcome == "passed" else f"; see {_log(run.file)}"
        progress = f"{len(outcomes)} of {len(due)}, about {minutes:.0f} minutes to go"
        print(f"{run.outcome:8} {run.file} in {run.seconds} s ({progress}){see}", flush=True)
    unproved = left()
    print(f"{len(unproved)} of {len(files)} files have not passed on this source. Commit {options.record}.")
    return int("failed" in outcomes.values() if options.again else bool(unproved))


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("Interrupted. The next run goes on from here.")
