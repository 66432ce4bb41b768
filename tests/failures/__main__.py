"""Inject failures into real clusters, and check their data. Needs root on Debian.

A seed determines a series: a cluster of User-Mode Linux guests, and its rounds. Each series that ends is added to the
ledger, and the next run goes on with the seeds that are not in it. Ctrl-C lets each series finish its round and its
fsck; a second one ends them at once, unrecorded. The exit code is 1 if a round has failed.
"""

import argparse
import itertools
import multiprocessing
import os
import shlex
import signal
import sys
import tempfile
import threading
import time
from multiprocessing.connection import wait
from multiprocessing.synchronize import Event
from pathlib import Path

from tests.failures import ledger, rounds, series
from tests.failures.plan import LIAR, METHODS, NODES, ROUNDS, Plan, draw
from tests.real.vm.lab import uml
from tests.real.vm.lab.cache import Unavailable

_STAGGER = 20
"""Seconds between the starts of two clusters, whose boots take all the processor time that they can get."""


def _options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m tests.failures",
        description=__doc__,
        epilog=f"rounds: {', '.join(rounds.ROUNDS)}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    add = parser.add_argument
    add("--minutes", type=float, default=60, help="after which no round begins (60)")
    add("--clusters", type=int, default=len(os.sched_getaffinity(0)), help="at once (one for each processor)")
    add("--suite", default=uml.STABLE, help=f"whose kernel runs ({uml.STABLE}); {uml.FASTEST} is twice as fast")
    add("--seed", type=int, default=0, help="the first one to try (0)")
    add("--repeat", type=int, metavar="SEED", help="play this series alone, and do not record it")
    add("--nodes", type=int, nargs="+", choices=NODES, default=NODES)
    add("--methods", nargs="+", choices=(*METHODS, LIAR), default=tuple(METHODS))
    add("--only", nargs="+", choices=rounds.ROUNDS, default=(), metavar="ROUND", help="these kinds of rounds")
    add("--rounds", type=int, default=ROUNDS, help=f"of each series ({ROUNDS})")
    add("--ledger", type=Path, default=ledger.LEDGER)
    add("--publish", action="store_true", help="run nothing, but put the totals into docs/performance.md")
    return parser.parse_args()


def _repeat_command(plan: Plan, options: argparse.Namespace) -> str:
    words = ["--repeat", plan.seed, "--suite", plan.suite, "--nodes", plan.nodes, "--methods", plan.method]
    words += ["--rounds", options.rounds, *(("--only", *options.only) if options.only else ())]
    return f"python -m tests.failures {shlex.join(map(str, words))}"


def _end_with_parent() -> None:
    wait([multiprocessing.parent_process().sentinel])
    os._exit(1)  # and the guests end with this process


def _play(plan: Plan, options: argparse.Namespace, ending: Event) -> None:
    """In a process of its own, which the terminal's interrupt does not reach."""
    os.setsid()
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    threading.Thread(target=_end_with_parent, daemon=True).start()

    def log(text: str) -> None:
        print(f"{time.strftime('%T')} seed {plan.seed} ({plan}) {text}", flush=True)

    logs = Path(tempfile.gettempdir(), f"failures-{plan.seed}-{os.getpid()}")
    record = series.run(plan, rounds.choose(plan, options.rounds, options.only), logs, lambda: not ending.is_set(), log)
    if logs.exists():
        (logs / "repeat").write_text(f"{_repeat_command(plan, options)}\n")
        log(f"is repeated by: {_repeat_command(plan, options)}")
    if options.repeat is None and plan.method != LIAR:
        ledger.append(options.ledger, record)
        log(f"has ended; {ledger.deaths(ledger.read(options.ledger))} node deaths in the ledger")
    sys.exit(bool(record.count("failed")))


def _run(options: argparse.Namespace) -> bool:
    """Keep the clusters busy until the time is over. Whether all has gone well."""
    done = {record.seed for record in ledger.read(options.ledger)}
    seeds = (seed for seed in itertools.count(options.seed) if seed not in done)
    if options.repeat is not None:
        seeds = iter([options.repeat])
    ending, end, processes = multiprocessing.Event(), time.monotonic() + 60 * options.minutes, []

    def interrupt(*_: object) -> None:
        print("Each series ends after its round. Interrupt again to end them now.", flush=True)
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        ending.set()

    signal.signal(signal.SIGINT, interrupt)
    while True:
        running = [process.sentinel for process in processes if process.is_alive()]
        if time.monotonic() > end:
            ending.set()
        if len(running) < options.clusters and not ending.is_set() and (seed := next(seeds, None)) is not None:
            plan = draw(seed, options.suite, options.nodes, options.methods)
            processes.append(multiprocessing.Process(target=_play, args=(plan, options, ending)))
            processes[-1].start()
            wait([processes[-1].sentinel], _STAGGER)
        elif running:
            wait(running, 1)
        else:
            return all(process.exitcode == 0 for process in processes)


def main() -> int:
    """Do what the command line says."""
    options = _options()
    if options.publish:
        ledger.publish(ledger.read(options.ledger))
        return 0
    try:
        uml.refuse(options.suite)
    except Unavailable as why:
        print(f"The lab is not available here: {why}", file=sys.stderr)
        return 2
    well = _run(options)
    if options.repeat is None:
        print(ledger.table(ledger.read(options.ledger)))
    return 0 if well else 1


if __name__ == "__main__":
    sys.exit(main())
