"""Search small models exhaustively: `python -m tests.search [WORLD ...] [--states MAX] [--seconds S] [--all] [--list]`.

Without a name the quick models are searched; with --all, every model. A violated invariant, or a state from which no
stable state is reachable, is printed as a trace, and the exit status is 1. A search that hits a limit is reported but
is not a failure: its invariants were checked, but not its liveness.
"""

import argparse
import sys
import time
from collections.abc import Sequence

from tests.search.explore import Result, search, story
from tests.search.scenes import OPEN, SCENES, SHORT


def show(result: Result) -> None:
    """Print one line for a model, and the trace of each finding."""
    extent = "to the end" if result.closed else "CUT OFF"
    rate = result.states / max(result.seconds, 1e-9)
    print(
        f"{result.scene.name:24} {result.states:8} states {result.steps:8} steps {result.rests:6} at rest, {extent},"
        f" {result.seconds:.0f} s, {rate:.0f} states/s, {len(result.findings)} invariants violated"
        f"   ({result.scene.about})",
        flush=True,
    )
    for finding in result.findings:
        for line in story(result.scene, finding):
            print(f"    {line}")


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command."""
    parser = argparse.ArgumentParser(prog="python -m tests.search", description=__doc__)
    parser.add_argument("world", nargs="*", choices=[*SCENES, []], metavar="WORLD", help="which worlds")
    parser.add_argument("--states", type=int, default=1_000_000, help="the maximum number of states for each model")
    parser.add_argument("--seconds", type=float, default=240.0, help="the time limit for all models together")
    parser.add_argument("--all", action="store_true", help="every world")
    parser.add_argument("--list", action="store_true", help="list the models, and exit")
    options = parser.parse_args(arguments)
    names = list(SCENES) if options.all or options.list else options.world or list(SHORT)
    if options.list:
        for name in names:
            print(f"{name:24} {SCENES[name].about}")
        return 0
    end, states, broken = time.monotonic() + options.seconds, 0, 0
    for i, name in enumerate(names):
        # Models that can be finished are searched first, and completely. The others share the remaining time.
        shared = sum(other in OPEN for other in names[i:]) if name in OPEN else 1
        result = search(SCENES[name], options.states, (end - time.monotonic()) / shared)
        states += result.states
        broken += len(result.findings)
        show(result)
    print(f"{len(names)} worlds, {states} states: {broken} invariants violated")
    return 1 if broken else 0


if __name__ == "__main__":
    sys.exit(main())
