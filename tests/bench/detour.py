"""How long the writers pause when the DLM's network link fails: with our detour, and with dlm_controld over SCTP."""

import argparse
from statistics import median

from tests.real.vm.lab.stock import stock
from tests.real.vm.lab.two_switches import TwoSwitches, longest_pause, rig
from tests.real.vm.lab.writers import Writers

FAULTS = {
    "The first switch fails": lambda cluster: cluster.cut(*cluster.on),
    "One node's cable fails": lambda cluster: cluster.cut(1),
    "One node's interface is set down": lambda cluster: cluster.run(1, "ip link set eth0 down").check(),
}
DIRECT = "! ip route show table 7777 2>/dev/null | grep -q . && ! corosync-cfgtool -n | grep -q disconnected"
"""Whether a node is back on its first link."""


def pauses(control, nodes, samples):
    """For each fault, the longest pause of any writer in each sample."""
    found = {name: [] for name in FAULTS}
    with stock(rig(nodes, control=control), TwoSwitches) as cluster:
        cluster.mount_all()
        writers = Writers(cluster)
        writers.begin()
        for name, fault in [*FAULTS.items()] * samples:
            fault(cluster)
            found[name].append(longest_pause(writers, cluster.on, 40))
            cluster.run(1, "ip link set eth0 up").check()
            cluster.repair()
            cluster.until("all use link 0", lambda: not any(cluster.run(n, DIRECT).code for n in cluster.on), 240)
            writers.go_on(files=40 if control == "ours" else 200)  # SCTP returns to its first path at a heartbeat
        writers.end()
        writers.check(1)
    return found


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.bench.detour", description=__doc__)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--samples", type=int, default=3, help="of each fault; one of all three takes six minutes")
    options = parser.parse_args()
    columns = [pauses(control, options.nodes, options.samples) for control in ("ours", "dlm_controld")]
    print("| Fault | Detour: median, longest | SCTP: median, longest |\n|---|---|---|")
    for name in FAULTS:
        print(f"| {name} |", *(f"{median(it[name]):.1f} s, {max(it[name]):.1f} s |" for it in columns))


if __name__ == "__main__":
    main()
