"""Measures what kernel.dirty_limit_mib does to a writer's throughput, and to the wait of a neighbour's flush."""

import argparse
import itertools
import statistics
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final, NamedTuple

from tests.real.vm.images.image import SECONDS
from tests.real.vm.images.setup import set_up_volume
from tests.real.vm.lab import uml
from tests.real.vm.lab.corosync import O2CB
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.stock import Rig, StockCluster, stock

IMAGE_MIB: Final = 1600
# The throttle's own queue has no end, so a loop device gives the disk one of 8 MiB. Its offset hides the UUID below.
_DISK: Final = """set -e; modprobe loop; losetup -o 1M --direct-io=on /dev/loop0 /dev/vda; sysctl -q vm.dirty_ratio=50
    echo 32 >/sys/block/loop0/queue/nr_requests; echo 256 >/sys/block/loop0/queue/max_sectors_kb
    mount --mkdir -t cgroup -o blkio none /run/blkio"""


class Result(NamedTuple):
    """The writer's MiB/s, and the longest wait of a flush."""

    speed: float
    waited_mib: float
    waited_seconds: float


class Node(StockCluster):
    """Its own dirty limit is about 1.4 GiB."""

    def _hardware(self, number: int) -> Hardware:
        return replace(super()._hardware(number), memory=3072)

    def measure(self, limit: int, speed: int, pattern: str) -> Result:
        """One run with this value of the key, on a disk of so many MiB/s; 0 for the host's speed."""
        self.configure(1)
        self.run(1, f"sed -i '/^driver/a dirty_limit_mib = {limit}' /etc/ocfs2/controld.toml").check()
        self.stop(1, O2CB)
        self.start(1, O2CB)
        throttle = f"echo $(cat /sys/block/*da/dev) {speed << 20} >/run/blkio/blkio.throttle.write_bps_device"
        load = f"/usr/bin/python3 -IS {Path(__file__).with_name('dirty_load.py')} {IMAGE_MIB} {pattern}"
        return Result(*map(float, self.run(1, f"{throttle} && {load}", SECONDS).check().split()))


@contextmanager
def node() -> Iterator[Node]:
    """With a volume that has both files."""
    with stock(
        Rig(
            1,
            0,
            1,
            2600,
            kind="uml",
            suite=uml.FASTEST,
            token=30_000,
            why_patient="the writers starve the one processor",
        ),
        Node,
    ) as cluster:
        cluster.run(1, _DISK).check()
        set_up_volume(cluster, 1, "/dev/loop0", "/srv/vm", "--format")
        fill = f"cd /srv/vm; dd if=/dev/zero of=busy bs=1M count={IMAGE_MIB} && cp /bin/dash quiet && sync"
        cluster.run(1, fill, SECONDS).check()
        yield cluster


def main() -> None:
    """Print the medians."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--limits", type=int, nargs="+", default=[0, 64, 128, 256], help="in MiB; 0 for none")
    parser.add_argument("--speeds", type=int, nargs="+", default=[80, 0], help="in MiB/s; 0 for the host's")
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    with node() as cluster:
        for speed, pattern in itertools.product(options.speeds, ("stream", "scatter")):
            runs = [[cluster.measure(limit, speed, pattern) for limit in options.limits] for _ in range(options.runs)]
            for limit, *results in zip(options.limits, *runs, strict=True):
                it = Result(*map(statistics.median, zip(*results, strict=True)))
                wait = f"a flush waited for {it.waited_mib:.0f} MiB, {it.waited_seconds:.1f} s"
                print(f"disk {speed}, {pattern}, limit {limit}: {it.speed:.0f} MiB/s; {wait}", flush=True)


if __name__ == "__main__":
    main()
