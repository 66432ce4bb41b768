"""`python -m tests.bench.stock [ROW...]`: our daemons beside Debian's dlm_controld, in turns, in the same guests.

The last node joins and leaves; the others keep their volumes mounted. No figure comes from a daemon's log. The rows:

    mount           mount(2) and umount(2) of one volume, and the pause of the other nodes for that join and that
                    leave: from a kernel's STOP to the end of its recovery, by kprobes
    freeze-N        the last node is killed with a lock on each of N volumes: from corosync's new membership on n1 until
                    a write has returned there on all of them. The fence command returns at once.
    ping_pong...    locks per second, as CTDB's ping_pong reports them, with these options: on two nodes, or alone
    locks           microseconds for the POSIX locks of real programs (real_locks.py): a file's first lock, a later one,
                    the wait beside a program of n1 that keeps relocking, and SQLite alone and beside n1's commits
    idle            the share of n1's processor that is not idle, in 4 s with 20 volumes mounted and no I/O
    return          a node dies after it has read a large tree, and boots at once: the longest pause of a survivor's
                    writer from that node's first attempt to mount until it has mounted, and that time. It has three
                    guests of its own, with Linux 6.12, and a fifth of the runs. --counted leaves it out.

Each sample goes to stderr as it is taken. The result has means, since a mount is either quick or takes twice as long.
"""

import argparse
import compileall
import json
import re
import shlex
import sys
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from itertools import count
from pathlib import Path
from statistics import mean, median
from typing import Any
from uuid import UUID

from tests.bench import large_tree
from tests.bench.counted import CountedCluster, library
from tests.real.vm.lab import cache
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import DLM, StockCluster, stock
from tests.releases.records import remove_new_keys
from tests.simulation import older

OURS, THEIRS = "ours", "dlm_controld"
FREEZES = {"freeze-1": 1, "freeze-5": 5, "freeze-20": 20}
PING_PONGS = {
    "ping_pong-rw-alone": ("-rw", 1),
    "ping_pong-rw": ("-rw", 2),
    "ping_pong-rwm": ("-rwm", 2),
    "ping_pong": ("", 2),
}
"""By row: options and nodes."""
ROWS = ("idle", "mount", "locks", *PING_PONGS, *FREEZES, "return")
VOLUMES = FREEZES | {"idle": 20}
"""The rows that may need several. All rows of a run have as many as the largest needs."""
MOUNTS_PER_RUN = 3
"""A mean needs more samples where a few slow ones decide it."""
REPORTS_PER_COUNTED_SECOND = 20

_TRACE = "/sys/kernel/tracing"
_PROBES = f"""
    set -e; mountpoint -q {_TRACE} || mount -t tracefs none {_TRACE}; cd {_TRACE}
    printf 'p:%s\\n' 'stop dlm_ls_stop' 'join dlm_midcomms_add_member' 'done dlm_lsop_recover_done' >kprobe_events
    echo mono >trace_clock; echo 1 >events/kprobes/enable
"""
_FORMED = "date +%s.%N -d \"$(grep 'A new membership' /out/log/corosync.log | tail -n 1 | cut -d '[' -f 1)\""
_FILE_NUMBERS = count()

Samples = dict[str, list[float]]


@dataclass(frozen=True)
class Plan:
    """What to measure. `main` describes the fields."""

    rows: Sequence[str] = ROWS
    runs: int = 10
    counted: bool = False
    nodes: int = 2
    files: int = 0
    tree: int = large_tree.FILES
    processors: int = 1
    suite: str = ""
    beside: Sequence[str] = ()

    @property
    def volumes(self) -> int:
        return max(VOLUMES.get(row, 1) for row in self.rows)

    @property
    def turns(self) -> list[tuple[str, int]]:
        """Which daemon runs in each turn, and how often.

        Ours is first and last, so that a drift of the host cancels out.
        """
        others = [(control, self.runs) for control in (*self.beside, THEIRS)]
        turns = [(OURS, self.runs - self.runs // 2), *others, (OURS, self.runs // 2)]
        return [(control, runs) for control, runs in turns if runs]


def _timed(cluster: StockCluster, number: int, what: str, count: int, *more: str) -> list[float]:
    stopwatch = str(Path(__file__).with_name("stopwatch.py"))
    command = shlex.join((sys.executable, "-IS", stopwatch, what, str(count), *more))
    output = cluster.run(number, f"echo pcmk >/sys/fs/ocfs2/cluster_stack; {command}").check()
    return [float(each) for each in output.split()]


def pauses(trace: str, *, joins: bool) -> Iterator[float]:
    """Seconds from STOP to the end of recovery, for those changes of a lockspace that added a member, or did not."""
    stopped, joined = None, False
    for at, what in re.findall(r" ([\d.]+): (stop|join|done): ", trace):
        if what == "stop":
            stopped = stopped or float(at)
        elif what == "join":
            joined = True
        else:
            if stopped and joined == joins:
                yield float(at) - stopped
            stopped, joined = None, False


def visits(cluster: StockCluster, runs: int) -> Samples:
    """The last node mounts and unmounts. Its first mount is not counted, because an emulator runs new code slowly."""
    *members, visitor = cluster.on
    disk = cluster.disks[0]
    # These guests have no udev, which every real node has. Without its link the daemon has to search the disks.
    link = f"/dev/disk/by-uuid/{UUID(disk.uuid)}"
    cluster.run(visitor, f"mkdir -p /dev/disk/by-uuid && ln -sf {disk.device} {link}").check()
    # How long the kernels' recovery sleeps depends on the phase between their timer ticks, which each boot draws anew.
    # Clocks that differ by some hundred ppm take it through all values within a few visits.
    for number in cluster.on:
        cluster.run(number, f"busybox adjtimex -q -f {(number * 370 % 1000 - 500) << 16}").check()
    cluster.each(lambda number: cluster.run(number, f": >{_TRACE}/trace").check(), members)
    seconds = _timed(cluster, visitor, "visit", runs + 1, disk.device, disk.point)[2:]
    traces = [cluster.run(number, f"cat {_TRACE}/trace").check() for number in members]
    found = {"mount": seconds[::2], "umount": seconds[1::2]}
    for row, joins in (("pause", True), ("pause for the leave", False)):
        found[row] = map(mean, zip(*(list(pauses(trace, joins=joins))[1:] for trace in traces), strict=True))
    return {f"{what}, ms": [1000 * it for it in each] for what, each in found.items()}


def _power_on_all(cluster: StockCluster) -> None:
    if off := cluster.members.keys() - cluster.on:
        cluster.power_on(*off)


def freeze(cluster: StockCluster, volumes: int) -> float:
    """The last node mounts and dies. It stays off until it is needed again. Returns milliseconds."""
    _power_on_all(cluster)
    victim = cluster.on[-1]
    _timed(cluster, victim, "mount", volumes)
    cluster.run(victim, f"set -e; for it in {{0..{volumes - 1}}}; do echo >/mnt/$it/baton; done; sync").check()
    cluster.power_off(victim)
    seconds = max(_timed(cluster, 1, "write", volumes)) - float(cluster.run(1, _FORMED).check())
    assert seconds > 0, "the writer has not waited for the recovery"
    return 1000 * seconds


def ping_pong(cluster: StockCluster, options: str, nodes: int, runs: int) -> list[float]:
    """Successive reports on the last node, without its first. With two nodes, n1 runs from before until after them."""
    program, factor = str(cache.unpacked("ctdb") / "usr/bin/ping_pong"), 1
    if isinstance(cluster, CountedCluster):
        factor = REPORTS_PER_COUNTED_SECOND
        program = f"env LD_PRELOAD={library('fast_clock', f'-DFACTOR={factor}')} {program}"
    command = f"{program} {options} /mnt/0/ping_pong{next(_FILE_NUMBERS)} {nodes + 1}"
    partner = cluster.run(1, f"{command} >/run/partner 2>&1 & echo $!").check().strip() if nodes == 2 else ""
    script = f"""
        exec 3< <(exec {command})
        for _ in {{0..{runs}}}; do read -r -d $'\\r' -u 3 report; echo "$report"; done
        kill $!; wait $!; true
    """
    output = cluster.run(cluster.on[-1], script).check()
    if partner:
        cluster.run(1, f"kill {partner} && while [ -e /proc/{partner}/fd/3 ]; do sleep 0.01; done").check()
    rates = [factor * float(rate) for rate in re.findall(r"(\d+) locks/sec", output)[1:]]
    assert len(rates) == runs, output
    assert "failed" not in output, output
    return rates


def real_locks(cluster: StockCluster) -> Samples:
    """One mean for each kind of lock, on the last node."""
    program = shlex.join((sys.executable, "-IS", str(Path(__file__).with_name("real_locks.py"))))
    folder, last = f"/mnt/0/locks{next(_FILE_NUMBERS)}", cluster.on[-1]
    commit, query = (f"sql {folder}/db '{it}'" for it in ("insert into t values(1)", "select count(*) from t"))
    found: Samples = {}

    def take(row: str, arguments: str) -> None:
        found[f"{row}, us"] = [float(cluster.run(last, f"{program} {arguments}").check())]

    @contextmanager
    def beside(arguments: str) -> Iterator[None]:
        pid = cluster.run(1, f"{program} {arguments} >/dev/null 2>&1 & echo $!; sleep 0.2").check().strip()
        yield
        cluster.run(1, f"kill {pid} && while [ -e /proc/{pid}/fd/3 ]; do sleep 0.01; done").check()

    cluster.run(last, f"mkdir {folder} && {program} lock {folder}/warm 5").check()
    take("first lock of a file", f"lock {folder}/file 60")
    take("later lock", f"lock {folder}/file 60")
    with beside(f"relock {folder}/busy"):
        take("wait beside a program that relocks", f"wait {folder}/busy 8 0.03")
    take("SQLite commit, one node", f"{commit} 30 0")
    take("SQLite query, one node", f"{query} 100 0")
    with beside(f"{commit} 100000 0.047"):
        take("SQLite commit, two nodes", f"{commit} 20 0.031")
        take("SQLite query, two nodes", f"{query} 20 0.031")
    return found


def _samples(cluster: StockCluster, plan: Plan, runs: int) -> Iterator[Samples]:
    if "idle" in plan.rows:
        yield {"idle, % busy": _timed(cluster, 1, "idle", runs)}
    if "mount" in plan.rows:
        yield visits(cluster, MOUNTS_PER_RUN * runs)
    if rows := [row for row in plan.rows if row in PING_PONGS or row == "locks"]:
        _timed(cluster, plan.nodes, "mount", 1)
        # A node's first mount starts the helper for test reads, once. That would spoil one of a few short reports.
        cluster.run(plan.nodes, "sleep 1").check()
        for row in rows:
            if row == "locks":
                yield from (real_locks(cluster) for _ in range(runs))
            else:
                yield {f"{row}, locks/s": ping_pong(cluster, *PING_PONGS[row], runs)}
        _timed(cluster, plan.nodes, "umount", 1)
    for row in [row for row in plan.rows if row in FREEZES] * runs:
        yield {f"{row}, ms": [freeze(cluster, FREEZES[row])]}


def run_daemons_from(cluster: StockCluster, source: Path) -> None:
    """Replace the daemons of all nodes with those in a directory. Nothing may be mounted."""

    def start(number: int) -> None:
        cluster.run(number, remove_new_keys()).check()
        for daemon in DLM.daemons:
            cluster.run(number, f"ours replace {daemon} from {source}").check()
            cluster.until(f"{daemon} of n{number} is ready", partial(cluster.ready, number, daemon))

    compileall.compile_dir(source, quiet=2)
    cluster.hand_over("nobody")
    cluster.rig = replace(cluster.rig, control=OURS)
    cluster.each(start, cluster.on)


def _turn(cluster: StockCluster, plan: Plan, control: str, runs: int) -> Iterator[Samples]:
    _power_on_all(cluster)
    if control in plan.beside:
        cluster.umount_all()
        run_daemons_from(cluster, cache.entry(f"release-{control}", lambda new: older.unpack(new, control)))
    elif control != cluster.rig.control:
        cluster.umount_all()
        cluster.hand_over(control)
    for number in range(1, plan.nodes):
        _timed(cluster, number, "mount", plan.volumes)
        # A node keeps the DLM locks of the files in its cache.
        files = f"mkdir -p /mnt/0/n{number} && cd /mnt/0/n{number} && seq {plan.files} | xargs -r touch"
        cluster.run(number, files).check()
    yield from _samples(cluster, plan, runs)


def summary(samples: Samples) -> dict[str, Any]:
    """Statistics of one row for each daemon, and our mean divided by dlm_controld's."""
    statistics = {"runs": len, "mean": mean, "median": median, "min": min, "max": max}
    each = {who: {name: round(of(values), 1) for name, of in statistics.items()} for who, values in samples.items()}
    theirs = mean(samples[THEIRS])
    return each | {"ratio": round(mean(samples[OURS]) / theirs, 2) if theirs else None}


def _in_emulated_guests(plan: Plan) -> Iterator[tuple[str, Samples]]:
    # A counted guest never misses the token for lack of CPU time.
    token = 1000 if plan.counted else 3000
    rig = emulated(
        "the timings of User-Mode Linux mean nothing",
        nodes=plan.nodes,
        volumes=plan.volumes,
        megabytes=128,
        slots=plan.nodes,
        suite=plan.suite,
        token=token,
    )
    with stock(rig, CountedCluster if plan.counted else StockCluster) as cluster:
        for number in range(1, plan.nodes):
            cluster.run(number, f"echo true >/out/fence.sh\n{_PROBES}").check()
        for control, runs in plan.turns:
            for samples in _turn(cluster, plan, control, runs):
                yield control, samples


def _all_samples(plan: Plan) -> Iterator[tuple[str, Samples]]:
    if set(plan.rows) - {"return"}:
        yield from _in_emulated_guests(plan)
    if "return" in plan.rows and not plan.counted:
        for control in (OURS, THEIRS) * max(1, plan.runs // 5):
            yield control, large_tree.measure(control, plan.tree, plan.processors)


def measure(plan: Plan) -> dict[str, Any]:
    """Return the summary of each row, or the reason why this machine cannot measure it."""
    rows: dict[str, Samples] = defaultdict(lambda: defaultdict(list))
    try:
        for control, samples in _all_samples(plan):
            for row, values in samples.items():
                print(f"{control}: {row}:", *(f"{it:.1f}" for it in values), file=sys.stderr, flush=True)
                rows[row][control] += values
    except Unavailable as why:
        return {"skipped": str(why)}
    return {row: summary(samples) for row, samples in rows.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("rows", nargs="*", default=ROWS, metavar="ROW", help=f"{', '.join(ROWS)}; default: all")
    parser.add_argument("--runs", type=int, default=10, help="of each row for each daemon; a freeze takes a boot")
    parser.add_argument("--counted", action="store_true", help="an instruction takes 1 ns: see counted.py")
    parser.add_argument("--nodes", type=int, default=2, choices=range(2, 9))
    parser.add_argument("--files", type=int, default=0, help="whose locks each node but the last holds meanwhile")
    parser.add_argument("--tree", type=int, default=large_tree.FILES, help="the files of the row return")
    parser.add_argument("--processors", type=int, default=1, help="of each guest in the row return")
    parser.add_argument("--suite", default="", help="the release of Debian whose kernel the guests boot")
    parser.add_argument("--beside", action="append", default=[], metavar="COMMIT", help="also measure this release")
    plan = Plan(**vars(parser.parse_args()))
    if plan.beside and FREEZES.keys() & set(plan.rows):
        parser.error("--beside cannot measure a freeze, because a node boots with this checkout: name the other rows")
    if unknown := set(plan.rows) - set(ROWS):
        parser.error(f"there is no row {min(unknown)}: choose from {', '.join(ROWS)}")
    print(json.dumps(measure(plan), indent=2))


if __name__ == "__main__":
    main()
