"""Counts how often a failed node is removed from fs/dlm before its lockspace is stopped: by dlm_controld, and by us.

Two guests on Debian's kernel mount one OCFS2 volume. In each round n2 loses power while n1 keeps calling flock(2).
Kprobes in n1's kernel record the order, so no daemon's log is believed:

    dlm_ls_stop           0 was written to /sys/kernel/dlm/LOCKSPACE/control
    dlm_midcomms_close    /sys/kernel/config/dlm/cluster/comms/2 was removed

The order is wrong if the removal comes first. A call counts as hung if, after the journal replay, none has returned for
ten seconds. dlm_controld is Debian's binary, with fencing on. The exit code is 1 if our daemons got the order wrong or
harmed a call, and 2 if this machine cannot run guests.
"""

import argparse
import re
import shlex
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.guest import complaints
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import StockCluster, stock

OURS, THEIRS = "ours", "dlm_controld"
TOKEN_MS = 2000
_TRACING = "/sys/kernel/tracing"
_PROBES = f"""
    set -e; mountpoint -q {_TRACING} || mount -t tracefs none {_TRACING}; cd {_TRACING}
    if ! grep -q . kprobe_events; then
        echo 'p:stop dlm_ls_stop' >>kprobe_events; echo 'p:remove dlm_midcomms_close' >>kprobe_events
        echo 'p:flock ocfs2_file_lock' >>kprobe_events; echo mono >trace_clock; echo 1 >events/kprobes/enable
    fi
    : >trace
"""
_MOUNT = """
    set -e; mountpoint -q /mnt/0 && exit
    echo pcmk >/sys/fs/ocfs2/cluster_stack; mount -i -t ocfs2 -o cluster_stack=pcmk /dev/vda /mnt/0
"""


@dataclass(frozen=True)
class Order:
    """What n1's kernel saw of one failure.

    Attributes:
        window: seconds from the removal to the stop; negative if the stop came first.
        calls: flock calls that began in that window.
    """

    window: float
    calls: int

    @property
    def wrong(self):
        return self.window > 0


def order_in(trace):
    """Read the order from the kernel's trace. A trace that lacks one of the two events proves nothing, and fails."""
    times = {"stop": [], "remove": [], "flock": []}
    for at, event in re.findall(r" ([\d.]+): (stop|remove|flock): ", trace):
        times[event].append(float(at))
    assert times["stop"], "the trace shows no stop of the lockspace"
    assert times["remove"], "the trace shows no removal of the node"
    stop, remove = min(times["stop"]), min(times["remove"])
    return Order(stop - remove, sum(remove < at < stop for at in times["flock"]))


class RaceCluster(StockCluster):
    def check_kernel_log(self):
        """Accept the kernel's warnings: here they are a result, which `one_round` prints."""


def one_round(cluster):
    """Kill n2 under load. Return the order, and whether any call failed or hung."""
    if off := sorted({1, 2} - set(cluster.on)):
        cluster.power_on(*off)
    for number in (1, 2):
        cluster.run(number, _MOUNT).check()
    n1, replays = cluster.guests[1], cluster.replays(2)
    command = shlex.join((sys.executable, "-IS", str(Path(__file__).parent / "lab/flocks.py"), "/mnt/0"))
    load = cluster.begin(1, command, f"flocks{len(cluster.lives)}")
    cluster.until("the load is ready", lambda: load.exists() and load.read_text().endswith("\n"))
    assert load.read_text() == "ready\n", load.read_text()
    cluster.run(1, _PROBES).check()
    known = len(complaints(n1.kernel))

    cluster.power_off(2)
    time.sleep(TOKEN_MS / 1000)  # corosync needs the token and consensus time-outs; the load is to span the latter
    (n1.out / "killed").touch()
    cluster.replayed(2, replays + 1)
    (n1.out / "recovered").touch()
    found = cluster.until("the load ends", lambda: re.search(r"failed (\d+) hung (\d+)\n", load.read_text()))
    failed, hung = map(int, found.groups())
    order = order_in(cluster.run(1, f"cat {_TRACING}/trace").check())
    n1.messages()

    first = "WRONG: removed first" if order.wrong else "right: stopped first"
    calls = f"{order.calls} calls in the window, {failed} failed, {hung} hung"
    print(f"{cluster.rig.control:13}{first}, by {abs(order.window) * 1000:.0f} ms; {calls}", flush=True)
    for line in complaints(n1.kernel)[known:][:1]:
        print(f"{'':13}kernel: {line}", flush=True)
    if hung:
        cluster.power_off(1)  # the volume cannot be unmounted any more
    return order, bool(failed or hung)


def series(control, rounds, suite):
    with stock(emulated("kprobes", slots=2, token=TOKEN_MS, suite=suite, control=control), RaceCluster) as cluster:
        versions = "uname -r" + ("; dlm_controld -V 2>&1 | head -n 1" if control == THEIRS else "")
        print(*cluster.run(1, versions).out.splitlines(), sep=", ", flush=True)
        return [one_round(cluster) for _ in range(rounds)]


def main():
    parser = argparse.ArgumentParser(
        prog="python -m tests.real.vm.race", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--rounds", type=int, default=10, help="node failures for each of the two (default: 10)")
    parser.add_argument("--only", choices=(THEIRS, OURS), help="test only this daemon")
    parser.add_argument("--suite", default="", help="the release of Debian whose kernel is booted")
    options = parser.parse_args()
    if options.rounds < 1:
        parser.error("--rounds must be at least 1")
    controls = [options.only] if options.only else [THEIRS, OURS]
    try:
        results = {control: series(control, options.rounds, options.suite) for control in controls}
    except Unavailable as why:
        print(f"This machine cannot run the guests: {why}", file=sys.stderr)
        return 2
    for control, rounds in results.items():
        wrong, harmed = sum(order.wrong for order, _ in rounds), sum(harm for _, harm in rounds)
        print(f"{control}: wrong order in {wrong} of {len(rounds)} failures; calls failed or hung in {harmed}")
    return int(any(order.wrong or harm for order, harm in results.get(OURS, ())))


if __name__ == "__main__":
    sys.exit(main())
