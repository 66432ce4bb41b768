"""python -m tests.invariants DIR: checks the logs in a sandbox directory, and prints the verdicts."""

import argparse
import sys
from pathlib import Path

from tests.invariants import check_invariants, report
from tests.invariants.loading import load


def main(arguments: list[str] | None = None) -> int:
    """Check a sandbox directory.

    Returns:
        0 if every invariant that applies holds, 1 if one was violated, 2 if there was nothing to check.
    """
    parser = argparse.ArgumentParser(
        prog="python -m tests.invariants", description="Checks the invariants on a recorded sandbox directory."
    )
    parser.add_argument("directory", type=Path, help="the directory that o2cb_sandbox created")
    parser.add_argument("--at-rest", action="store_true", help="the cluster had become stable: also check liveness")
    options = parser.parse_args(arguments)
    try:
        history = load(options.directory, at_rest=options.at_rest)
    except (OSError, ValueError) as wrong:
        print(f"cannot check {options.directory}: {wrong}", file=sys.stderr)
        return 2
    if not len(history):
        print(f"cannot check {options.directory}: nothing is recorded there", file=sys.stderr)
        return 2
    verdicts = check_invariants(history)
    print(report(history, verdicts))
    return 0 if all(verdict.kept for verdict in verdicts) else 1


if __name__ == "__main__":
    sys.exit(main())
