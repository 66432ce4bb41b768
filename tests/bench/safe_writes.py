"""What a filesystem's module costs: the same writes before and after its load, in one guest. Prints a table.

The guest is User-Mode Linux, so only the rows in which the disk's delay dominates say something about real machines.
"""

import argparse
import json
import shlex
from typing import Final

from libo2cb.ctl.check import barriers
from libo2cb.volumes import profile
from tests.real.vm.lab import cache, safe_writes
from tests.real.vm.lab.stock import Rig, StockCluster, stock

_MEGABYTES: Final = 2100
_FIO: Final = "fio --name=job --thread --fallocate=none --direct=1 --ioengine=libaio --rw=randwrite --bs=4k --runtime=5"
"""Not io_uring: dm-delay refuses its requests that must not wait, and without the module OCFS2 turns that into EIO."""
_FULL, _SPARSE = "--filename=full --size=64M", "--filename=sparse --size=800M"
_BUFFERED: Final = "--direct=0 --ioengine=psync"
_APPENDS: Final = f"--filename=new --size=64M {_BUFFERED} --rw=write --create_on_open=1 --fsync=1"
_LARGE_WRITER: Final = (
    f"--name=large --thread --filename=large --size=800M --fallocate=none --create_on_open=1 {_BUFFERED} --rw=write"
    " --bs=1M --rate=20M --runtime=5"
)
_OVERWRITES: Final = {
    "buffered, each flushed": f"{_FULL} {_BUFFERED} --fdatasync=1",
    "direct overwrites, each flushed": f"{_FULL} --fdatasync=1",
    "direct overwrites, 16 at a time": f"{_FULL} --iodepth=16",
    "the same with O_DSYNC": f"{_FULL} --iodepth=16 --sync=dsync",
}
ROWS: Final = {
    "ocfs2": {
        **_OVERWRITES,
        "first direct writes, one at a time": _SPARSE,
        "first direct writes, 16 at a time": f"{_SPARSE} --iodepth=16",
        "first direct writes of 1 MiB, 4 at a time": f"{_SPARSE} --iodepth=4 --rw=write --bs=1M",
    },
    "gfs2": {
        **_OVERWRITES,
        "buffered, each flushed, beside a writer": f"{_FULL} {_BUFFERED} --fdatasync=1 {_LARGE_WRITER}",
        "appends with fsync": _APPENDS,
        "appends with fsync, beside a writer": f"{_APPENDS} {_LARGE_WRITER}",
    },
}


def prepare(cluster: StockCluster, fstype: str, delay: int) -> None:
    """Mount a volume as the setup would, on a disk that takes so many milliseconds for each request."""
    if fstype == "ocfs2":
        layout = shlex.join(profile.layout(_MEGABYTES << 20, 2, small_files=False))
        make, options = f"mkfs.ocfs2 -qF -M local {layout} /dev/vda", profile.BARRIER
        disk_cache = "write back"
    else:
        make = "mkfs.gfs2 -qOK -p lock_nolock -J 32 /dev/vda"
        options = barriers.TURN_OFF
        disk_cache = "write through"  # the setup formats no other disk
    script = f"""set -e; export DM_DISABLE_UDEV=1; modprobe -a dm_delay {fstype}; {make}
        mount /dev/vda /mnt/0; dd if=/dev/zero of=/mnt/0/full bs=1M count=64; umount /mnt/0
        dmsetup create slow --table "0 $(blockdev --getsz /dev/vda) delay /dev/vda 0 {delay}"; dmsetup mknodes
        echo {disk_cache} >/sys/block/dm-0/queue/write_cache; mount -o {options} /dev/mapper/slow /mnt/0"""
    cluster.run(1, script, 300).check()


def writes_per_second(cluster: StockCluster, options: str) -> float:
    """Of one row."""
    script = f"""set -e; cd /mnt/0; rm -f sparse new large; truncate -s 800M sparse; sync
        echo 1 >/proc/sys/vm/drop_caches
        {_FIO} {options} --output-format=json --output=/out/fio.json"""
    cluster.run(1, script, 300).check()
    return json.loads((cluster.guests[1].out / "fio.json").read_text())["jobs"][0]["write"]["iops"]


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--delay", type=int, default=10, help="milliseconds for each request (default: 10)")
    parser.add_argument("--type", choices=ROWS, default="ocfs2", help="the filesystem (default: ocfs2)")
    chosen = parser.parse_args()
    rows, packages = ROWS[chosen.type], ("dmsetup", "gfs2-utils", *cache.lacking("fio"))
    with stock(Rig(1, 0, 1, _MEGABYTES, control="nobody", packages=packages)) as cluster:
        prepare(cluster, chosen.type, chosen.delay)
        without = {name: writes_per_second(cluster, options) for name, options in rows.items()}
        safe_writes.load(cluster, 1)
        print(f"{'writes a second':44}{'without':>8}{'with':>8}")
        for name, options in rows.items():
            print(f"{name:44}{without[name]:8.0f}{writes_per_second(cluster, options):8.0f}", flush=True)


if __name__ == "__main__":
    main()
