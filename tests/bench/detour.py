"""How long the writers pause when the DLM's network link fails: with our detour, and with dlm_controld over SCTP."""

import argparse
from statistics import median

from tests.real.vm.lab.stock import stock
from tests.real.vm.lab.two_switches import cut_first_link, longest_pause, rig
from tests.real.vm.lab.writers import Writers

CONTROLS = ("ours", "dlm_controld")
FAULTS = {
    "The first switch fails": lambda cluster: cut_first_link(cluster, *cluster.on),
    "One node's cable fails": lambda cluster: cut_first_link(cluster, 1),
    "One node's interface is set down": lambda cluster: cluster.run(1, "ip link set eth0 down").check(),
}


def pause(control, nodes, fault):
    """The longest pause of any writer. Each sample has a new cluster, so that no earlier fault affects it."""
    with stock(rig(nodes, control=control)) as cluster:
        cluster.mount_all()
        writers = Writers(cluster)
        writers.begin()
        fault(cluster)
        longest = longest_pause(writers, cluster.on, 40)
        writers.end()
        writers.check(1)
    return longest


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.bench.detour", description=__doc__)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument(
        "--samples", type=int, default=3, help="of each fault; one of all three takes about four minutes"
    )
    options = parser.parse_args()
    print("| Fault | Detour: median, longest | SCTP: median, longest |\n|---|---|---|")
    for name, fault in FAULTS.items():
        samples = [[pause(control, options.nodes, fault) for control in CONTROLS] for _ in range(options.samples)]
        print(
            f"| {name} |", *(f"{median(it):.1f} s, {max(it):.1f} s |" for it in zip(*samples, strict=True)), flush=True
        )


if __name__ == "__main__":
    main()
