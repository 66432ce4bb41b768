"""A fault of the kernel: a GFS2 mount that replays its own journal fails if the disk is slow to write.

clean_journal submits the log header that marks the journal as clean, and nothing waits for it. gfs2_make_fs_rw then
reads the journal again, finds it dirty, and withdraws.
"""

import pytest

from tests.failures.volumes import Volume
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST, STABLE

pytestmark = pytest.mark.apart

VOLUME = Volume("gfs2", "/dev/vda", "/mnt/0")
MOUNT = "mount -t gfs2 /dev/vda /mnt/0"
SLOW_WRITES = """
set -e; modprobe dm_delay
dmsetup create --noudevsync lun --table "0 $(blockdev --getsz /dev/vda) delay /dev/vda 0 0 /dev/vda 0 3000 /dev/vda 0 0"
dmsetup mknodes
"""
WITHDRAWN = "dmesg | grep -q 'consistency error - function = gfs2_make_fs_rw'"


@pytest.mark.parametrize(("suite", "fails"), [("bookworm", True), (STABLE, True), (FASTEST, False)])
def test_the_first_mount_after_a_power_cut_withdraws_and_nothing_is_lost(suite, fails):
    packages = ("gfs2-utils", "dmsetup", "libdevmapper1.02.1")
    with stock(Rig(nodes=1, volumes=0, blank=1, suite=suite, packages=packages)) as cluster:
        cluster.run(1, f"mkfs.gfs2 -O -q -K -p lock_dlm -t {NAME}:web -j 1 -J 8 -r 32 /dev/vda").check()
        cluster.run(1, f"{MOUNT} && printf kept | dd of=/mnt/0/file conv=fsync").check()
        cluster.power_off(1)
        cluster.power_on(1)
        cluster.run(1, SLOW_WRITES).check()
        cluster.begin(1, "mount -t gfs2 /dev/mapper/lun /mnt/0", "mount")  # after a withdraw it hangs
        cluster.wait(1, f"{WITHDRAWN} || test -e /mnt/0/file")
        assert (cluster.run(1, WITHDRAWN).code == 0) == fails
        if fails:  # a journal with a gap gives the same message, so the daemons take the safe side
            cluster.wait(1, "ours ocfs2_ctl status | grep -q volume_damaged")
        cluster.power_off(1)
        cluster.power_on(1)
        assert cluster.run(1, f"{MOUNT} && cat /mnt/0/file && umount /mnt/0").check() == "kept"
        fsck = cluster.run(1, VOLUME.fsck)
        assert not VOLUME.damage(fsck.code, fsck.out), fsck.out
