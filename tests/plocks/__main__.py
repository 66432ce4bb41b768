"""python -m tests.plocks --seeds FROM TO | --search [SCENARIO ...]."""

import argparse
import time

from tests.plocks.proofs import SCENARIOS, search, simulate

parser = argparse.ArgumentParser(prog="python -m tests.plocks", description="Simulation and search of POSIX locks.")
way = parser.add_mutually_exclusive_group(required=True)
way.add_argument("--seeds", nargs=2, type=int, metavar=("FROM", "TO"), help="simulate these histories")
way.add_argument("--search", nargs="*", choices=SCENARIOS, metavar="SCENARIO", help="search these scenarios, or all")
options = parser.parse_args()
if options.seeds:
    steps = 0
    for seed in range(*options.seeds):
        try:
            steps += simulate(seed)
        except Exception as error:
            error.add_note(f"seed {seed}")
            raise
    print(f"{steps} steps, no violation")
else:
    for name in options.search or SCENARIOS:
        began = time.process_time()
        print(f"{name}: {search(name)} states, {time.process_time() - began:.1f} s", flush=True)
