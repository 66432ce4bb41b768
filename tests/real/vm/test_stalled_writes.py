"""With timeouts.stuck, a node whose writes stall is fenced, and one that waits for a long discard is not.

The kernel counts both as writes in flight. dm-delay holds them back on n2, while n1 writes to a file of its own.
It does not count what it holds, so the volume is on a linear device above it.
"""

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST, STABLE

pytestmark = [pytest.mark.apart, pytest.mark.usefixtures("uml")]

STUCK = 30
SECTORS = 256 << 11
MOUNT = f"""
    set -e; modprobe dm_delay
    dmsetup create --noudevsync lun --table '0 {SECTORS} linear /dev/vda 0'; dmsetup mknodes
    dmsetup create --noudevsync volume --table '0 {SECTORS} linear /dev/mapper/lun 0'; dmsetup mknodes
    mount -t ocfs2 -o noatime,localalloc=4 /dev/mapper/volume /mnt/0
    dd if=/dev/zero of=/mnt/0/$(hostname) bs=4k count=2; sync
"""
WRITE = "dd if=/dev/zero of=/mnt/0/$(hostname) bs=4k count=1 oflag=direct conv=notrunc"


def hold_writes(cluster, seconds):
    table = f"0 {SECTORS} delay /dev/vda 0 0 /dev/vda 0 {1000 * seconds}"
    cluster.run(2, f"sync && dmsetup load lun --table '{table}' && dmsetup resume --nolockfs --noudevsync lun").check()


@pytest.mark.parametrize("suite", [STABLE, FASTEST])
def test_stalled_writes_get_a_node_fenced_but_a_long_discard_does_not(suite):
    rig = Rig(kind="uml", suite=suite, packages=("dmsetup", "libdevmapper1.02.1"), timeouts=f"stuck = {STUCK}")
    with stock(rig) as cluster:
        for number in cluster.on:
            cluster.run(number, MOUNT).check()
        cluster.begin(1, f"sh -c 'while {WRITE}; do sleep 2; done'", "writer")

        hold_writes(cluster, 2 * STUCK)
        cluster.run(2, "fstrim --offset 200M --length 1M /mnt/0").check()
        assert cluster.lines(2, OCFS2, "kernel_problem", kind="disk_stalled")
        assert not cluster.fenced

        cluster.begin(2, WRITE, "writer")
        cluster.until("n2 is fenced", lambda: cluster.fenced, 4 * STUCK)
        assert [node for node, _ in cluster.fenced] == [2]
        cluster.run(1, "date >/mnt/0/n2; sync").check()
