"""With timeouts.stuck, stalled writes and a long discard are shown, and fence nobody.

The kernel counts both as writes in flight. dm-delay holds them back on n2, while n1 writes to a file of its own.
It does not count what it holds, so the volume is on a linear device above it.
"""

import time
from dataclasses import replace

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST, STABLE
from tests.real.vm.scsi.lab import Storage

pytestmark = pytest.mark.apart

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
THIN_POOL = """
    set -e; modprobe dm_thin_pool no_space_timeout=0; modprobe loop
    truncate -s 8M /run/meta; truncate -s 48M /run/data
    devices="$(losetup -f --show /run/meta) $(losetup -f --show /run/data)"
    dmsetup --noudevsync create pool --table "0 $((48 << 11)) thin-pool $devices 128 0"; dmsetup mknodes
    dmsetup message pool 0 'create_thin 0'; dmsetup --noudevsync suspend --nolockfs lun0
    dmsetup reload lun0 --table "0 $(blockdev --getsz /dev/vda) thin /dev/mapper/pool 0 /dev/vda"
    dmsetup --noudevsync resume lun0
"""


def hold_writes(cluster, seconds):
    table = f"0 {SECTORS} delay /dev/vda 0 0 /dev/vda 0 {1000 * seconds}"
    cluster.run(2, f"sync && dmsetup load lun --table '{table}' && dmsetup resume --nolockfs --noudevsync lun").check()


@pytest.mark.parametrize("suite", [STABLE, FASTEST])
def test_a_long_discard_and_stalled_writes_fence_nobody(suite):
    rig = Rig(kind="uml", suite=suite, packages=("dmsetup", "libdevmapper1.02.1"), timeouts=f"stuck = {STUCK}")
    with stock(rig) as cluster:
        for number in cluster.on:
            cluster.run(number, MOUNT).check()
        cluster.begin(1, f"sh -c 'while {WRITE}; do sleep 2; done'", "writer")

        hold_writes(cluster, 2 * STUCK)
        cluster.run(2, "fstrim --offset 200M --length 1M /mnt/0").check()
        assert cluster.lines(2, OCFS2, "kernel_problem", kind="disk_stalled")
        assert not cluster.fenced

        cluster.run(2, WRITE).check()
        assert len(cluster.lines(2, OCFS2, "kernel_problem", kind="disk_stalled")) > 1
        assert not cluster.fenced


def test_a_leaked_counter_of_writes_fences_nobody():
    """NVMe's native multipath has leaked that counter. The guests have no NVMe, so a file is mounted over it."""
    with stock(Rig(kind="uml", suite=FASTEST, timeouts=f"stuck = {STUCK}")) as cluster:
        cluster.mount_all()
        cluster.run(1, f"{WRITE}; sync").check()
        cluster.begin(1, f"sh -c 'while {WRITE}; do sleep 2; done'", "writer")
        counter = "/sys/dev/block/$(mountpoint -d /mnt/0)/inflight"
        cluster.run(2, f"echo '0 1' >/run/leak; mount --bind /run/leak {counter}").check()
        await_a_long_stall(cluster, 2 * STUCK)
        assert not cluster.fenced


def test_a_full_thin_pool_fences_nobody():
    """The pool runs full under n3's copy. n1 and n2 go on overwriting blocks that they have."""
    storage = Storage()
    rig = replace(storage.rig(3, 1, 0), token=10_000, timeouts=f"join = 280\nstuck = {2 * STUCK}")
    with stock(rig) as cluster:
        cluster.mount_all()
        cluster.target.guest.run(THIN_POOL).check()
        for number in (1, 2):
            cluster.run(number, f"{WRITE}; sync").check()
            cluster.begin(number, f"sh -c 'while {WRITE}; do sleep 2; done'", "writer")
        cluster.begin(3, "dd if=/dev/zero of=/mnt/0/copy bs=1M count=100 oflag=direct", "copy")
        try:
            await_a_long_stall(cluster, 5 * STUCK)  # iSCSI's error handling stalls the reads too by then
            assert not cluster.lines(1, OCFS2, "fence_stuck")
        finally:
            for guest in cluster.lives:  # a write that is held for minutes makes the kernels complain
                guest.power_off()
                guest.kernel.clear()


def await_a_long_stall(cluster, seconds):
    """Wait until n1's status has shown another node's disk as stalled or lost for so long, or somebody is fenced."""
    first = []

    def has_lasted():
        if "[disk_" in cluster.run(1, "ours ocfs2_ctl status").out:
            first.append(time.monotonic())
        return cluster.lines(1, OCFS2, "fence_stuck") or (first and first[-1] - first[0] > seconds)

    cluster.until("the stall has lasted", has_lasted, seconds + 120)
