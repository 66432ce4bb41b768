"""Run the tests that CI leaves out, file by file, the longest unrun first. Start it in the root of a checkout.

Each file's result goes into the record as soon as it is known. The exit code is 1 if a test has failed.
"""

import argparse
import ast
import subprocess
import sys
import tempfile
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

from tests.apart import record
from tests.apart.record import LastRun

_PYTEST: Final = (sys.executable, "-m", "pytest", "-m", "apart")


def _options(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.apart", description=__doc__)
    add = parser.add_argument
    add("paths", nargs="*", metavar="PATH", help="only these files and folders")
    add("--minutes", type=float, default=60, help="after which no further file begins (60)")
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


def _commit() -> str:
    def git(*words: str) -> str:
        return subprocess.run(("git", *words), check=False, capture_output=True, text=True).stdout.strip()

    edited = git("status", "--porcelain", "--untracked-files=no", "--", f":!*{record.RECORD.name}")
    return (git("rev-parse", "--short", "HEAD") or "unknown") + "+" * bool(edited)


def _run(last: LastRun) -> LastRun:
    commit, began, start = _commit(), datetime.now(UTC), time.monotonic()
    with tempfile.NamedTemporaryFile(suffix=".xml") as report:
        code = subprocess.run((*_PYTEST, f"--junit-xml={report.name}", last.file), check=False).returncode
        outcome = "failed" if code else "skipped" if b'type="pytest.skip"' in report.read() else "passed"
    passed = commit if outcome == "passed" else last.last_passed
    return LastRun(last.file, f"{began:%FT%TZ}", f"{time.monotonic() - start:.0f}", outcome, passed)


def _print(runs: Sequence[LastRun], *, subjects: bool = False) -> None:
    for run in runs:
        print(f"{run.outcome:8} {run.began:21} last passed: {run.last_passed:10} {run.file}")
        if subjects and (text := ast.get_docstring(ast.parse(Path(run.file).read_text()))):
            print(f"    {text.splitlines()[0]}")


def main(argv: Sequence[str] | None = None) -> int:
    """Do what the command line says."""
    options = _options(argv)
    end = time.monotonic() + 60 * options.minutes
    due, done = record.longest_unrun_first(_files(options.paths), record.read(options.record)), []
    if options.list:
        _print(due, subjects=True)
        return 0
    for last in due:
        done.append(_run(last))
        record.update(options.record, done[-1])
        if time.monotonic() > end:
            break
    _print(done)
    print(f"{len(done)} of {len(due)} files have run. Commit {options.record}.")
    return int(any(run.outcome == "failed" for run in done))


if __name__ == "__main__":
    sys.exit(main())
