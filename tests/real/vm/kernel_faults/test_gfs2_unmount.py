"""A fault of Linux 6.12: the unmount of a GFS2 volume hangs after a refused write has made it withdraw.

Neither a cluster nor our module takes part.
"""

import pytest

from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart

WITHDRAW = """set -e; export DM_DISABLE_UDEV=1; modprobe gfs2; mkfs.gfs2 -O -q -K -p lock_nolock -J 8 /dev/vda
    size=$(blockdev --getsz /dev/vda); dmsetup create lun --table "0 $size linear /dev/vda 0"; dmsetup mknodes
    switch() { dmsetup load lun --table "0 $size $*"; dmsetup resume --nolockfs lun; }
    mount -t gfs2 -o commit=600 /dev/mapper/lun /mnt/0
    echo text >/mnt/0/file; echo text >/mnt/0/other; sync /mnt/0/other
    switch error
    echo 1 >/proc/sys/vm/dirty_expire_centisecs; echo 1 >/proc/sys/vm/dirty_writeback_centisecs
    until dmesg | grep -q 'lost async page write'; do sleep 0.1; done
    switch linear /dev/vda 0
    touch /mnt/0/new; sync --file-system /mnt/0 || true
    dmesg | grep withdraw"""
"""The disk fails while committed blocks are written in place."""


def test_the_unmount_after_a_withdraw_hangs():
    with stock(Rig(1, 0, 1, control="nobody", packages=("gfs2-utils", "dmsetup"))) as cluster:
        cluster.run(1, WITHDRAW).check()
        state = cluster.run(1, "umount /mnt/0 &>/dev/null & sleep 30; ps -o stat= $!").out
        cluster.power_off(1)
        cluster.lives.pop().close()  # its kernel has complained
    assert state.startswith("D"), "the kernel may have been repaired"
