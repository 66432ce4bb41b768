"""`python -m tests.bench.stock`: our daemons beside Debian's dlm_controld, in turns, in the same two guests.

n1 has 20 volumes mounted, and n2 comes to 1, 5 or all of them. No daemon's log is believed:

    mount, umount   mount(2) and umount(2) of these on n2, a volume
    pause           of n1 for such a join: from its kernel's STOP to the end of its recovery, by kprobes
    freeze          n2 is killed with a lock on each volume: from corosync's new membership on n1 until a write has
                    come back there on all of them. The fence command returns at once.
"""

import argparse
import json
import re
import shlex
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import mean, median
from typing import Any

from tests.real.vm.cache import Unavailable
from tests.real.vm.stock import Rig, StockCluster, stock

OURS, THEIRS = "ours", "dlm_controld"
SIZES = (1, 5, 20)
_TRACE = "/sys/kernel/tracing"
_PROBES = f"""
    set -e; mountpoint -q {_TRACE} || mount -t tracefs none {_TRACE}; cd {_TRACE}
    echo 'p:stop dlm_ls_stop ls=$arg1' >kprobe_events; echo 'p:done dlm_lsop_recover_done ls=$arg1' >>kprobe_events
    echo mono >trace_clock; echo 1 >events/kprobes/enable
"""
_FORMED = "date +%s.%N -d \"$(grep 'A new membership' /out/log/corosync.log | tail -n 1 | cut -d '[' -f 1)\""


def _timed(cluster: StockCluster, number: int, what: str, count: int) -> list[float]:
    command = shlex.join((sys.executable, "-IS", str(Path(__file__).with_name("stopwatch.py")), what, str(count)))
    said = cluster.run(number, f"echo pcmk >/sys/fs/ocfs2/cluster_stack; {command}").worked()
    return [float(each) for each in said.split()]


def _pauses(trace: str) -> Iterator[float]:
    stopped: dict[str, float] = {}
    for at, what, lockspace in re.findall(r" ([\d.]+): (stop|done): .* ls=(\w+)", trace):
        if what == "stop":
            stopped.setdefault(lockspace, float(at))
        elif lockspace in stopped:
            yield float(at) - stopped.pop(lockspace)


def visit(cluster: StockCluster, count: int) -> dict[str, float]:
    """n2 comes and goes."""
    cluster.run(1, f": >{_TRACE}/trace").worked()
    mount = mean(_timed(cluster, 2, "mount", count))
    pause = mean(_pauses(cluster.run(1, f"cat {_TRACE}/trace").worked()))
    return {"mount": mount, "pause": pause, "umount": mean(_timed(cluster, 2, "umount", count))}


def death(cluster: StockCluster, count: int) -> float:
    """n2 comes, dies, and is switched on again."""
    _timed(cluster, 2, "mount", count)
    cluster.run(2, f"set -e; for it in $(seq 0 {count - 1}); do echo >/mnt/$it/baton; done; sync").worked()
    cluster.power_off(2)
    freeze = max(_timed(cluster, 1, "write", count)) - float(cluster.run(1, _FORMED).worked())
    assert freeze > 0, "the writer has not waited for the recovery"
    cluster.power_on(2)
    return freeze


def _round(cluster: StockCluster, sizes: Sequence[int], *, kills: bool) -> dict[str, float]:
    visit(cluster, 1)  # an emulated processor runs code slowly the first time
    found = {f"{what}_{count}": it for count in sizes for what, it in visit(cluster, count).items()}
    return found | {f"freeze_{count}": death(cluster, count) for count in sizes if kills}


def measure(rounds: int = 10, sizes: Sequence[int] = SIZES, *, kills: bool = True) -> dict[str, Any]:
    """Medians in milliseconds, and ours as a ratio to theirs; or why this machine cannot tell."""
    seconds: dict[str, dict[str, list[float]]] = defaultdict(lambda: {OURS: [], THEIRS: []})
    try:
        with stock(Rig(volumes=max(sizes), megabytes=128, slots=2, token=3000)) as cluster:
            cluster.run(1, f"echo true >/out/fence.sh\n{_PROBES}").worked()
            _timed(cluster, 1, "mount", max(sizes))
            for turn in range(2 * rounds):
                control = (OURS, THEIRS, THEIRS, OURS)[turn % 4]
                if control != cluster.rig.control:
                    _timed(cluster, 1, "umount", max(sizes))
                    cluster.hand_over(control)
                    _timed(cluster, 1, "mount", max(sizes))
                found = _round(cluster, sizes, kills=kills)
                print(control, *(f"{what} {it:.3f}" for what, it in found.items()), file=sys.stderr)
                for what, it in found.items():
                    seconds[what][control].append(it)
    except Unavailable as why:
        return {"skipped": str(why)}
    return {"rounds": rounds} | {
        what: {f"{control}_ms": round(1000 * median(each), 1) for control, each in of.items()}
        | {"ratio": round(median(of[OURS]) / median(of[THEIRS]), 2)}
        for what, of in seconds.items()
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=10)
    parser.add_argument("--sizes", type=int, nargs="+", default=SIZES, choices=range(1, 21), metavar="VOLUMES")
    parser.add_argument("--no-kills", action="store_true", help="leave out the freeze, which takes a boot each time")
    options = parser.parse_args()
    print(json.dumps(measure(options.rounds, options.sizes, kills=not options.no_kills), indent=2))


if __name__ == "__main__":
    main()
