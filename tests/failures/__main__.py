"""Inject failures into real clusters, and check their data. Needs root on Debian.

A seed determines the cluster of a series. It gets the kinds of rounds that this release has played least.
Each series that ends is added to the ledger, and the next run goes on with the seeds that are not in it.
Ctrl-C lets each series finish its round and its fsck; a second one ends them at once, unrecorded. The exit code is 1 if
a round has failed.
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
from collections import Counter
from dataclasses import replace
from multiprocessing.connection import wait
from multiprocessing.synchronize import Event
from pathlib import Path

from tests.failures import coverage, ledger, rounds, series, tables
from tests.failures.plan import LIAR, METHODS, NODES, ROUNDS, Plan, draw
from tests.real.vm.lab import uml
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.pool import VmLab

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
    add("--play", nargs="+", choices=rounds.ROUNDS, default=(), metavar="ROUND", help="exactly these, in this order")
    add("--quotas", action="store_true", help=f"end once the release's quotas are met; first play that of {uml.STABLE}")
    add("--no-panic", action="store_true", help="mount GFS2 without errors=panic, also with reservations")
    add("--barriers", action="store_true", help="mount GFS2 with barriers, also where the setup turns them off")
    add("--allow-gfs2-leak", action="store_true", help="record GFS2's known leak of blocks, but exit with 0")
    add(
        "--unsafe-images", action="store_true", help="use append-dio, cache=none and no module: must fail; not recorded"
    )
    add("--rounds", type=int, default=ROUNDS, help=f"of each series ({ROUNDS})")
    add("--ledger", type=Path, default=ledger.LEDGER)
    add("--publish", action="store_true", help="run nothing, but put the results into the manual and the README")
    return parser.parse_args()


def _repeat_command(plan: Plan, names: list[str]) -> str:
    words = ["--repeat", plan.seed, "--suite", plan.suite, "--nodes", plan.nodes, "--methods", plan.method]
    words += ["--unsafe-images"] if plan.unsafe_images else []
    words += ["--barriers"] if plan.barriers else []
    words += [*(["--no-panic"] if plan.reservations and not plan.panics and not plan.is_site else []), "--play", *names]
    return f"python -m tests.failures {shlex.join(map(str, words))}"


def _end_with_parent() -> None:
    wait([multiprocessing.parent_process().sentinel])
    os._exit(1)  # and the guests end with this process


def _play(plan: Plan, names: list[str], options: argparse.Namespace, ending: Event) -> None:
    """In a process of its own, which the terminal's interrupt does not reach."""
    os.setsid()
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    threading.Thread(target=_end_with_parent, daemon=True).start()

    def log(text: str) -> None:
        print(f"{time.strftime('%T')} seed {plan.seed} ({plan}) {text}", flush=True)

    logs = Path(tempfile.gettempdir(), f"failures-{plan.seed}-{os.getpid()}")
    record = series.run(plan, names, logs, lambda: not ending.is_set(), log)
    if logs.exists():
        (logs / "repeat").write_text(f"{_repeat_command(plan, names)}\n")
        log(f"is repeated by: {_repeat_command(plan, names)}")
    if options.repeat is None and plan.method != LIAR and not plan.unsafe_images:
        ledger.append(options.ledger, record)
        log(f"has ended. {tables.summary(ledger.present(options.ledger))}")
    failed = [it for it in record.rounds if it.outcome == "failed"]
    sys.exit(any(not (options.allow_gfs2_leak and it.has_only_leaked) for it in failed))


def _next_series(seed: int, options: argparse.Namespace, begun: list[str]) -> tuple[Plan, list[str]]:
    """`begun` has the rounds of the series that are running, and so are not in the ledger yet."""
    records = ledger.present(options.ledger)
    quotas = coverage.quotas(records)
    suite = uml.STABLE if options.quotas and not quotas[coverage.STABLE_KERNEL].met else options.suite
    methods = [coverage.least_played_method(records, options.methods)] if options.quotas else options.methods
    plan = draw(seed, suite, options.nodes, methods)
    plan = replace(plan, panics=plan.panics and not options.no_panic, barriers=options.barriers)
    if options.unsafe_images:
        plan = replace(plan, unsafe_images=True, waives_modules=True)
    if options.play:
        return plan, [name for name in options.play if rounds.ROUNDS[name].fits(plan)]
    before, lacking = coverage.played(records) + Counter(begun), not quotas[coverage.RUNNING].met
    return plan, coverage.choose(plan, options.rounds, before, options.only, running_first=lacking)


def _is_complete(options: argparse.Namespace) -> bool:
    return options.quotas and all(it.met for it in coverage.quotas(ledger.present(options.ledger)).values())


def _run(options: argparse.Namespace) -> bool:
    """Keep the clusters busy until the time is over. Whether all has gone well."""
    done = {record.seed for record in ledger.read(options.ledger)}
    seeds = (seed for seed in itertools.count(options.seed) if seed not in done)
    if options.repeat is not None:
        seeds = iter([options.repeat])
    ending, end, processes = multiprocessing.Event(), time.monotonic() + 60 * options.minutes, {}

    def interrupt(*_: object) -> None:
        print("Each series ends after its round. Interrupt again to end them now.", flush=True)
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        ending.set()

    signal.signal(signal.SIGINT, interrupt)
    while True:
        running = [process.sentinel for process in processes if process.is_alive()]
        if time.monotonic() > end or (len(running) < options.clusters and _is_complete(options)):
            ending.set()
        if len(running) < options.clusters and not ending.is_set() and (seed := next(seeds, None)) is not None:
            begun = [name for process, names in processes.items() if process.is_alive() for name in names]
            plan, names = _next_series(seed, options, begun)
            process = multiprocessing.Process(target=_play, args=(plan, names, options, ending))
            processes[process] = names
            process.start()
            wait([process.sentinel], _STAGGER)
        elif running:
            wait(running, 1)
        else:
            return all(process.exitcode == 0 for process in processes)


def main() -> int:
    """Do what the command line says."""
    options = _options()
    if options.publish:
        tables.publish(ledger.present(options.ledger))
        return 0
    try:
        for suite in {options.suite, *([uml.STABLE] if options.quotas else [])}:
            with VmLab.up("uml", suite):
                pass
    except Unavailable as why:
        print(f"The lab is not available here: {why}", file=sys.stderr)
        return 2
    well = _run(options)
    if options.repeat is None:
        print(tables.tables(ledger.present(options.ledger)))
    return 0 if well else 1


if __name__ == "__main__":
    sys.exit(main())
