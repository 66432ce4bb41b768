"""Failures under writers, one after another, each judged: one side writes, every fsynced file is whole, fsck is clean.

    python -m tests.real.vm.scsi.series [--agents 12] [--paths 2] [--nodes 3] [--luns 2] [--delay 0] FAILURE...

A FAILURE is `cut`, `heal` (a cut that ends once a fence has begun) or `power`. Each prints a line with the seconds from
the failure to the first fsync of every survivor.
"""

import argparse
import time
from collections.abc import Sequence
from functools import partial
from typing import Final

from tests.real.vm.corosync import OCFS2
from tests.real.vm.scsi.lab import ScsiCluster, Storage, cluster_on
from tests.real.vm.writers import Writers

FAILURES: Final = ("cut", "heal", "power")


class Series:
    """Strikes one cluster again and again. The node that has lost comes back before the next failure."""

    def __init__(self, cluster: ScsiCluster) -> None:
        self._cluster = cluster
        # The last LUN is the one that a fence reaches last.
        self._writers = Writers(cluster, volume=len(cluster.disks) - 1, rest=400)
        self._probing: set[object] = set()
        self._count = 0

    def strike(self, failure: str) -> str:
        """Cause one failure, and judge what follows; a line about it."""
        cluster, writers = self._cluster, self._writers
        self._restore()
        nodes = cluster.on
        target = nodes[-1 - self._count % len(nodes)]
        self._count += 1
        begun, fenced = self._logged("fence_begun"), self._logged("life_fenced")
        began = time.monotonic()
        if failure == "power":
            cluster.power_off(target)
        else:
            cluster.cut([target], set(nodes) - {target})
        if failure == "heal":
            cluster.until("a fence begins", lambda: self._logged("fence_begun", after=begun))
            cluster.heal()

        # Of two nodes either may win.
        proof = cluster.until("a fence is proved", lambda: self._logged("life_fenced", after=fenced))
        loser = int(next(iter(proof.values()))[0]["life"].partition("/")[0])
        last_written, proved = cluster.probed(loser), time.monotonic() - began
        survivors = [node for node in nodes if node != loser]
        assert loser == target or (len(nodes) == 2 and failure != "power")
        writers.go_on(*survivors, files=1)
        resumed = time.monotonic() - began

        cluster.until(f"n{loser} resets itself", lambda: loser not in cluster.on)
        writers.cut_off(loser)
        cluster.dismiss(loser)
        writers.go_on(*survivors)
        assert cluster.on == survivors
        assert cluster.probed(loser) == last_written, f"n{loser} has written after its fence was proved"
        files = writers.verify(survivors[0])
        times = f"n{loser} fenced after {proved:.0f} s, writes resumed after {resumed:.0f} s"
        return f"{failure}: {times}, {files} files whole"

    def _restore(self) -> None:
        cluster = self._cluster
        if off := set(cluster.members) - set(cluster.on):
            cluster.heal()
            cluster.power_on(*off)
        cluster.mount_all()
        before = {node: cluster.probed(node) for node in cluster.on}
        for node in cluster.on:
            if cluster.guests[node] not in self._probing:
                self._probing.add(cluster.guests[node])
                cluster.begin_probe(node)
        self._writers.begin()
        for node, sectors in before.items():
            cluster.until(f"n{node} writes to every LUN", partial(self._all_changed, node, sectors))

    def _all_changed(self, node: int, before: Sequence[bytes]) -> bool:
        return all(now != old for now, old in zip(self._cluster.probed(node), before, strict=True))

    def _logged(self, event: str, after: dict[int, list[dict]] | None = None) -> dict[int, list[dict]]:
        """By node, its lines of this event that are not in an earlier result. Nodes without any are left out."""
        lines = {node: self._cluster.lines(node, OCFS2, event) for node in self._cluster.guests}
        return {node: new for node, each in lines.items() if (new := each[len((after or {}).get(node, ())) :])}


def main() -> None:
    """Run a series."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("failures", metavar="FAILURE", nargs="+", choices=FAILURES)
    parser.add_argument("--agents", type=int, choices=(12, 13), default=13, help="the Debian release of the agents")
    parser.add_argument("--paths", type=int, default=1, help="to each LUN; more than one means fence_mpath")
    parser.add_argument("--nodes", type=int, default=2)
    parser.add_argument("--luns", type=int, default=1)
    parser.add_argument("--delay", type=float, default=0, help="fencing.delay")
    options = parser.parse_args()
    with cluster_on(Storage(options.agents, options.paths), options.nodes, options.luns, options.delay) as cluster:
        series = Series(cluster)
        for failure in options.failures:
            print(series.strike(failure), flush=True)


if __name__ == "__main__":
    main()
