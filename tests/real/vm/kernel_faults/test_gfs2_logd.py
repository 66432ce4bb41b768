"""A fault of the kernel: with one processor and without preemption, holes in large files of GFS2 stop the node."""

import pytest

from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.uml import STABLE

pytestmark = pytest.mark.apart
LARGER_THAN_THE_JOURNAL = """
    set -e; mkfs.gfs2 -O -q -p lock_nolock -j 1 -J 8 /dev/vda; mount -t gfs2 /dev/vda /mnt/0
    for n in 1 2; do dd if=/dev/zero of=/mnt/0/image$n bs=1M count=32 conv=fsync; done
"""
HOLES = """
import ctypes, os, sys
PUNCH_HOLE_KEEP_SIZE, SIZE = 3, 65536
fallocate, image = ctypes.CDLL(None).fallocate, os.open(sys.argv[1], os.O_RDWR)
for place in range(0, 500 * SIZE, SIZE):
    assert fallocate(image, PUNCH_HOLE_KEEP_SIZE, ctypes.c_long(place), ctypes.c_long(SIZE)) == 0
    os.pwrite(image, bytes(SIZE), place)
    os.fsync(image)
"""


def test_only_a_kernel_without_preemption_stops(boot):
    why = "User-Mode Linux cannot change its preemption"
    cluster = boot(emulated(why, nodes=1, volumes=0, blank=1, control="nobody", suite=STABLE, packages=("gfs2-utils",)))
    cluster.run(1, LARGER_THAN_THE_JOURNAL).check()
    holes = f"ls /mnt/0/image? | xargs -P 2 -n 1 /usr/bin/python3 -c '{HOLES}'"
    with_the_default = cluster.run(1, holes)
    with_the_default.check()

    cluster.run(1, "mount -t debugfs debugfs /sys/kernel/debug; echo none >/sys/kernel/debug/sched/preempt").check()
    with pytest.raises(GuestDied, match="no answer"):
        cluster.run(1, holes, seconds=3 * with_the_default.seconds)
    cluster.power_off_unchecked(1)
