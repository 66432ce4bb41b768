"""POSIX locks in guests, beside Debian's dlm_controld.

    python -m tests.real.vm.plocks [--suite trixie] STEP...

The steps run in order on two guests. `theirs` and `ours` select the daemons from then on. `speed` and `growth` measure,
and medians are printed at the end. The others are scenarios of plock_scenarios.py, with `death` last.
"""

import argparse
import time
from collections import defaultdict
from functools import partial
from statistics import median

from tests.real.vm import plock_scenarios as scenarios
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import StockCluster, stock
from tests.real.vm.plock_scenarios import DAEMON, new_file

RUNS, SECONDS = 5, 1.5
FIGURES: dict[tuple[str, str], list[float]] = defaultdict(list)


def _rate(c: StockCluster, mode: str, nodes: tuple[int, ...]) -> float:
    """Pairs a second, of all nodes together. They begin at one moment."""
    file, gates = new_file(), [c.guests[node].out / "gate" for node in nodes]
    c.run(1, f": >{file}").check()

    def run(node: int) -> list[str]:
        if node:
            return c.run(node, f"locker {mode} {file} {SECONDS} /out/gate").check().split()
        c.until("all are ready", lambda: all(gate.exists() for gate in gates))
        for gate in gates:
            gate.unlink()
        return []

    output = c.each(run, (0, *nodes))[1:]
    pairs = [int(done) for done, _ in output]
    if mode == "count":
        assert int(c.run(1, f"od -An -td8 {file}").check()) == sum(pairs), "an update was lost"
    # Count by the slower node: locks taken while the other is idle or starved are not handed over.
    return len(nodes) * min(pairs) / max(float(seconds) for _, seconds in output)


def speed(c: StockCluster) -> None:
    for mode, nodes in (("pairs", (1,)), ("pairs", (1, 2)), ("count", (1, 2)), ("chase", (1, 2))):
        rates = [_rate(c, mode, nodes) for _ in range(RUNS)]
        FIGURES[f"{mode} on {len(nodes)}, pairs/s", c.rig.control] += rates
        print(mode, nodes, *map(round, rates), flush=True)


def growth(c: StockCluster) -> None:
    """Linux itself looks through all locks of a file for each new one: the daemon's share is shown apart."""
    used = f"cut -d' ' -f1 /proc/{DAEMON if c.rig.control == 'ours' else '$(pgrep -nx dlm_controld)'}/schedstat"
    for mode, amount in (("bytes", 1000), ("bytes", 10_000), ("files", 100), ("files", 1000)):
        output = c.run(1, f"{used}; locker {mode} {new_file()} {amount}; {used}", 1200).check()
        before, _, seconds, after = map(float, output.split())
        whole, daemon = 1e3 * seconds / amount, (after - before) / 1e6 / amount
        print(f"{amount} {mode}: {whole:.2f} ms a lock; the daemon's processor {daemon:.2f} ms", flush=True)


def _hand_over(control: str, c: StockCluster) -> None:
    if c.rig.control != control:
        c.umount_all()
        c.hand_over(control)
        c.mount_all()


STEPS = {"ours": partial(_hand_over, "ours"), "theirs": partial(_hand_over, "dlm_controld")} | {
    step.__name__: step
    for step in (
        speed,
        growth,
        scenarios.rules,
        scenarios.restarts,
        scenarios.full_run,
        scenarios.damage,
        scenarios.kills,
        scenarios.sqlite,
        scenarios.sqlite_alone,
        scenarios.appends,
        scenarios.death,
    )
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--suite", default="", help="the release of Debian whose kernel the guests boot")
    parser.add_argument("steps", nargs="+", choices=STEPS)
    options = parser.parse_args()
    with stock(
        emulated(
            "it compares speeds",
            suite=options.suite,
            control="dlm_controld" if options.steps[0] == "theirs" else "ours",
        )
    ) as c:
        scenarios.equip(c)
        for name in options.steps:
            began = time.monotonic()
            STEPS[name](c)
            print(f"{name}: done in {time.monotonic() - began:.0f} s", flush=True)
    for (what, control), runs in sorted(FIGURES.items()):
        print(f"{what}, {control}: median {median(runs):.0f} of {len(runs)} runs, {min(runs):.0f} to {max(runs):.0f}")


if __name__ == "__main__":
    main()
