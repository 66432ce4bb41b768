"""Search small models exhaustively: `python -m tests.search [MODEL ...] [--states MAX] [--seconds S] [--all] [--list]`.

Without a name the quick models are searched; with --all, every model. A violated invariant, or a state from which no
stable state is reachable, is printed as a trace, and the exit status is 1. A search that hits a limit is reported but
is not a failure: its invariants were checked, but not its liveness.
"""

import argparse
import sys
import time
from collections.abc import Sequence

from tests.search.explore import Result, search, trace_of
from tests.search.scenarios import OPEN, SCENARIOS, SHORT


def show(result: Result) -> None:
    """Print one line for a model, and the trace of each finding."""
    extent = "to the end" if result.closed else "CUT OFF"
    rate = result.states / max(result.seconds, 1e-9)
    print(
        f"{result.scenario.name:24} {result.states:8} states {result.steps:8} steps {result.rests:6} at rest, {extent},"
        f" {result.seconds:.0f} s, {rate:.0f} states/s, {len(result.findings)} invariants violated"
        f"   ({result.scenario.about})",
        flush=True,
    )
    for finding in result.findings:
        for line in trace_of(result.scenario, finding):
            print(f"    {line}")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command."""
    parser = argparse.ArgumentParser(prog="python -m tests.search", description=__doc__)
    parser.add_argument("models", nargs="*", choices=[*SCENARIOS, []], metavar="MODEL", help="which models")
    parser.add_argument("--states", type=int, default=1_000_000, help="the maximum number of states for each model")
    parser.add_argument("--seconds", type=float, default=240.0, help="the time limit for all models together")
    parser.add_argument("--all", action="store_true", help="every model")
    parser.add_argument("--list", action="store_true", help="list the models, and exit")
    options = parser.parse_args(arguments)
    names = list(SCENARIOS) if options.all or options.list else options.models or list(SHORT)
    if options.list:
        for name in names:
            print(f"{name:24} {SCENARIOS[name].about}")
        return 0
    end, states, broken = time.monotonic() + options.seconds, 0, 0
    for i, name in enumerate(names):
        # Models that can be finished are searched first, and completely. The others share the remaining time.
        shared = sum(other in OPEN for other in names[i:]) if name in OPEN else 1
        result = search(SCENARIOS[name], options.states, (end - time.monotonic()) / shared)
        states += result.states
        broken += len(result.findings)
        show(result)
    print(f"{len(names)} models, {states} states: {broken} invariants violated")
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
