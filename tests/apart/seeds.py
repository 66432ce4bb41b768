"""Run each driver of the simulation with new seeds, in all styles. The exit code is 1 if an invariant was violated."""

import argparse
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from math import ceil

from tests.apart.__main__ import commit
from tests.simulation.__main__ import RUNS


def run_all(minutes: float) -> bool:
    """The commit chooses the first seed, so that each release is tried with others."""
    processors, first = len(os.sched_getaffinity(0)), int(commit()[:7], 16)
    hours = minutes / 60 / ceil(len(RUNS) / processors)

    def run(driver: str) -> bool:
        words = ("-m", "tests.simulation", "--driver", driver, "--from", str(first), "--hours", str(hours))
        done = subprocess.run((sys.executable, *words), check=False, capture_output=True, text=True)
        print(f"--driver {driver} --from {first}\n{done.stdout}{done.stderr}", flush=True)
        return done.returncode == 0

    with ThreadPoolExecutor(processors) as pool:
        return all([*pool.map(run, RUNS)])


if __name__ == "__main__":
    parser = argparse.ArgumentParser(prog="python -m tests.apart.seeds", description=__doc__)
    parser.add_argument("--minutes", type=float, default=20, help="for all drivers together (20)")
    sys.exit(int(not run_all(parser.parse_args().minutes)))
