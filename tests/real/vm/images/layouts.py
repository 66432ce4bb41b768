"""Counts what reaches the disk when QEMU writes 4 KiB at random places of an image.

The counts are those of /sys/block in a guest, from a mount to its unmount, less those of opening and closing the image.
"""

import argparse
import random
import re
import shlex
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from libo2cb.ctl.setup.disk import Disk
from libo2cb.ctl.setup.mkfs import NewVolume
from tests.real.vm.lab import uml
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.support.stock_guests import PACKAGES

WRITES: Final = 400
BETWEEN_FLUSHES: Final = 8
IMAGE_BYTES: Final = 2 << 30
DISK_MEGABYTES: Final = 4096
CLUSTERS: Final = ("64K", "128K", "256K", "512K", "1M")
_STAT: Final = "cat /sys/block/*da/stat"
_LVM: Final = "--config 'activation { udev_sync = 0 udev_rules = 0 } devices { obtain_device_list_from_udev = 0 }'"


def _requests() -> str:
    """For qemu-io. Each flush follows a batch of writes that were in flight together."""
    places = random.Random(0).sample(range(IMAGE_BYTES >> 12), WRITES)  # noqa: S311 (no secret)
    lines = (f"aio_write -q -P 7 {place << 12} 4k\n" for place in places)
    return "".join(
        line + ("aio_flush\nflush\n" if at % BETWEEN_FLUSHES == 0 else "") for at, line in enumerate(lines, 1)
    )


class Meter:
    """Measures on one volume, given the commands that make it available and take it away."""

    def __init__(self, cluster: StockCluster, mount: str, unmount: str, cache: str) -> None:
        self._cluster, self._mount, self._unmount, self._cache = cluster, mount, unmount, cache

    def count(self, command: str) -> tuple[int, int]:
        """Requests and bytes, read or written. The kernel counts an empty flush among the writes."""
        script = f"set -e; {self._mount}; sync; {_STAT}; {command}; {self._unmount}; {_STAT}"
        output = self._cluster.run(1, script).check()
        assert "failed" not in output, output
        before, after = ([*map(int, line.split())] for line in re.findall(r"(?m)^(?: +\d+){17}$", output))
        reads, _, read, _, writes, _, written, *_ = (new - old for old, new in zip(before, after, strict=True))
        return reads + writes, (read + written) * 512

    def cell(self, form: str, image: str) -> str:
        """KiB and requests for each write."""
        qemu_io = f"qemu-io -t {self._cache} -f {form} {image}"
        idle, busy = self.count(f"{qemu_io} </dev/null; echo"), self.count(f"{qemu_io} </out/writes; echo")
        return f"{(busy[1] - idle[1]) / WRITES / 1024:.0f} ({(busy[0] - idle[0]) / WRITES:.1f})"

    def cells(self) -> Iterator[str]:
        """First writes and overwrites of each format, and first writes into a linked clone."""
        for form in ("qcow2", "raw"):
            self.count(f"qemu-img create -q -f {form} /mnt/0/{form} {IMAGE_BYTES}")
            yield from (self.cell(form, f"/mnt/0/{form}") for _ in range(2))
        self.count("qemu-img create -q -f qcow2 -F qcow2 -b qcow2 /mnt/0/clone")
        yield self.cell("qcow2", "/mnt/0/clone")


def _mkfs(fstype: str, folder: Path) -> tuple[str, ...]:
    (folder / "size").write_text(str(DISK_MEGABYTES << 11))
    return NewVolume(fstype, Path("/mnt/0"), NAME, "cman", 2, False, uuid.uuid4()).command(Disk("/dev/vda", folder))


def rows(cluster: StockCluster) -> Iterator[tuple[str, ...]]:
    """Each volume is made by the command of `setup volume`, with another cluster size."""
    (cluster.guests[1].out / "writes").write_text(_requests())
    blank = "modprobe -a gfs2 dm_mod; dd if=/dev/zero of=/dev/vda bs=1M count=4 conv=fsync status=none"
    for size in CLUSTERS:
        cluster.run(1, f"{blank}; {shlex.join(_mkfs('ocfs2', cluster.lab.home))} -F -C {size}").check()
        meter = Meter(cluster, "mount -o barrier=1 /dev/vda /mnt/0", "umount /mnt/0", "writeback")
        yield f"OCFS2, clusters of {size[:-1]} {size[-1]}iB", *meter.cells()
    for cache in ("writeback", "none"):
        cluster.run(1, f"{blank}; {shlex.join(_mkfs('gfs2', cluster.lab.home))}").check()
        yield f"GFS2, `cache={cache}`", *Meter(cluster, "mount /dev/vda /mnt/0", "umount /mnt/0", cache).cells()
    cluster.run(1, f"{blank}; vgcreate {_LVM} vg /dev/vda && lvcreate {_LVM} -y -Zn -L {IMAGE_BYTES}b -n lv vg").check()
    meter = Meter(cluster, "true", "sync", "none")
    yield "Logical volume, `cache=none`", "", "", *(meter.cell("raw", "/dev/mapper/vg-lv") for _ in range(2)), ""


def main() -> None:
    """Print a row as soon as it is measured."""
    parser = argparse.ArgumentParser(prog="python -m tests.real.vm.images.layouts", description=__doc__)
    parser.add_argument("suite", nargs="?", default=uml.FASTEST, help="of Debian, whose kernel runs (%(default)s)")
    suite = parser.parse_args().suite
    print("| Volume | qcow2, first | qcow2, again | raw, first | raw, again | Linked clone |\n" + "|---" * 6 + "|")
    with stock(Rig(1, 0, 1, DISK_MEGABYTES, kind="uml", suite=suite, packages=PACKAGES)) as cluster:
        for row in rows(cluster):
            print(f"| {' | '.join(row)} |", flush=True)


if __name__ == "__main__":
    main()
