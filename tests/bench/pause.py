"""`python -m tests.bench.pause`: for how long a program stands still when a node on LIO loses its power.

Two nodes and the target run Debian 13's User-Mode Linux, with corosync's default time-outs. Both nodes write. n2 loses
its power, and the pause lasts until n1 has appended to a file that n2 wrote last. Each stack gets the same guests:

    ours            this checkout, after `ocfs2_ctl fence setup scsi`
    previous        the last release, with that configuration
    dlm_controld    Debian's, with Debian 13's fence_scsi

With one path, a last run lets the target hold a write of n2 for 50 s, and shows whether it lands after the recovery.
The times are by the wall clock. Most of them are time-outs, but a busy host adds to each.
"""

import argparse
import compileall
import json
import sys
import time
from dataclasses import replace
from functools import partial
from statistics import median
from typing import Any, Final

from tests.real.vm.lab import cache
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.real.vm.scsi.held_write import HeldWrite
from tests.real.vm.scsi.lab import Storage
from tests.releases import PREVIOUS
from tests.simulation import older

STACKS: Final = ("ours", "previous", "dlm_controld")
HOLD_SECONDS: Final = 50
_WRITE: Final = "dd if=/dev/zero of=/mnt/0/load{} bs=1M count=1 oflag=direct conv=notrunc status=none"


class PreviousRelease(StockCluster):
    """Its daemons are those of the last release."""

    def start(self, number: int, daemon: str, *_strace: str, **_options: bool) -> None:
        source = cache.entry(f"release-{PREVIOUS.commit}", older.unpack)
        compileall.compile_dir(source, quiet=2)
        self.run(number, f"ours replace {daemon} from {source}").check()
        self.until(f"{daemon} of n{number} is ready", partial(self.ready, number, daemon))


class WithFenceScsi(StockCluster):
    """For dlm_controld. Each node registers its number as its key, and n1 holds the reservation."""

    def enter(self, *numbers: int) -> None:
        agent = f"fence_scsi --devices={self.disks[0].device}"
        for number in sorted(numbers):
            (self.guests[number].out / "fence.sh").write_text(f"{agent} --action=off --key=${{OCFS2_FENCE_NODE#n}}\n")
            self.run(number, f"{agent} --action=on --key={number}").check()
        super().enter(*numbers)


def _rig(stack: str, paths: int) -> Rig:
    if stack == "dlm_controld":
        return Rig(storage=Storage(release=13, paths=paths), control=stack, token=3000)
    return replace(Storage(paths=paths).rig(2, 1, 0), token=3000)


def _pause(cluster: StockCluster, held: HeldWrite | None = None) -> float:
    """n1 has the volume mounted. n2 joins it, and dies."""
    if 2 not in cluster.on:
        cluster.power_on(2)
    cluster.mount(2).check()
    cluster.begin(2, f"sh -c 'while {_WRITE.format(2)}; do sleep 0.2; done'", "load")
    cluster.run(2, "echo kept >/mnt/0/file; sync /mnt/0/file /mnt/0; sleep 2").check()
    if held:
        held.send(2)
    began = time.monotonic()
    cluster.power_off(2)
    assert cluster.run(1, "echo on >>/mnt/0/file; cat /mnt/0/file").check() == "kept\non\n"
    return time.monotonic() - began


def measure(stack: str, paths: int, runs: int) -> dict[str, Any]:
    """The pauses of one stack, and with one path the fate of a held write."""
    make = {"previous": PreviousRelease, "dlm_controld": WithFenceScsi}.get(stack)
    with stock(_rig(stack, paths), make) as cluster:
        held = HeldWrite(cluster, HOLD_SECONDS) if paths == 1 else None
        cluster.mount(1).check()
        cluster.begin(1, f"sh -c 'while {_WRITE.format(1)}; do sleep 0.2; done'", "load")
        pauses = [round(_pause(cluster), 1) for _ in range(runs)]
        result: dict[str, Any] = {"pauses in s": pauses, "median": round(median(pauses), 1)}
        if held:
            result["pause with a held write"] = round(_pause(cluster, held), 1)
            result["it lands"] = "before the recovery" if held.has_landed else "after the recovery"
            cluster.until("the write lands", lambda: held.has_landed)
    return result


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--stacks", nargs="+", default=STACKS, choices=STACKS)
    parser.add_argument("--paths", nargs="+", type=int, default=(1, 2), choices=(1, 2))
    parser.add_argument("--runs", type=int, default=5, help="each takes a boot")
    options = parser.parse_args()
    results = {}
    for paths in options.paths:
        for stack in options.stacks:
            row = f"{stack}, {paths} {'path' if paths == 1 else 'paths'}"
            results[row] = measure(stack, paths, options.runs)
            print(f"{row}: {results[row]}", file=sys.stderr, flush=True)
    print(json.dumps(results, indent=2))


if __name__ == "__main__":
    main()
