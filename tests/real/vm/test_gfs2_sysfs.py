"""Reading GFS2's files in sysfs on one processor, while another begins to mount the volume."""

import sys

import pytest

from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.rig import emulated

pytestmark = pytest.mark.apart
MOUNTS = "for _ in {1..60}; do taskset 1 mount -t gfs2 /dev/vda /mnt/0; taskset 1 umount /mnt/0; done"
OURS = """
from libo2cb.kernel.gfs2_sysfs import filesystems
seen = None
while True:
    if (now := [each.lockless for each in filesystems()]) != seen:
        print(seen := now, flush=True)
"""
CARELESS = "while :; do read -r _ </sys/fs/gfs2/demo:web/lock_module/proto_name; done 2>/dev/null"


def test_our_reader_avoids_the_oops_of_proto_name(boot):
    why = "User-Mode Linux has one processor"
    cluster = boot(emulated(why, nodes=1, volumes=0, blank=1, control="nobody", processors=2, packages=("gfs2-utils",)))
    cluster.run(1, "mkfs.gfs2 -O -q -p lock_nolock -t demo:web -j 1 -J 8 -r 32 /dev/vda; dmesg -n 7").check()
    seen = cluster.begin(1, f"taskset 2 {sys.executable} -c '{OURS}'", "reader")
    cluster.until("the reader runs", lambda: seen.exists() and seen.read_text())
    cluster.run(1, MOUNTS).check()
    assert "[True]" in seen.read_text()
    cluster.check_kernel_log()

    cluster.run(1, "pkill -f 'gfs2_sysf[s]'")
    cluster.begin(1, f"taskset 2 bash -c '{CARELESS}'", "careless")
    with pytest.raises(GuestDied):
        cluster.run(1, MOUNTS)
    assert "proto_name_show" in cluster.guests[1].machine.serial.read_text()
    cluster.power_off_unchecked(1)
