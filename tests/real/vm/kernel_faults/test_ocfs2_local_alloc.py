"""A fault of the kernel, with either daemon: OCFS2 leaks space if a node fails while it recovers another one.

Each node reserves a window of free clusters. ocfs2_begin_local_alloc_recovery erases the failed node's record of that
on the disk, and ocfs2_complete_local_alloc_recovery frees the clusters later, from a copy in memory. A real failure has
to fall between the two; here the writes to the survivor's journal are held, which makes that time last.
"""

import pytest

from tests.failures.volumes import PACKAGES, Volume
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST

pytestmark = pytest.mark.apart

VOLUME = Volume("ocfs2", "/dev/vda", "/mnt/0", ("noatime", "barrier=1", "localalloc=4"))
"""The default window would be a fifth of so small a volume."""
MOUNT_WITH_SEPARATE_JOURNAL = """
set -e; modprobe dm_mod
block=$((1 << $(debugfs.ocfs2 -R stats /dev/vda | awk '/Block Size Bits/ { print $4 }')))
first=$(($(debugfs.ocfs2 -R 'bmap //journal:0000 0' /dev/vda) * block / 512)); end=$((first + 4096))
dmsetup --noudevsync create journal --table "0 4096 linear /dev/vda $first"
dmsetup --noudevsync create volume <<END
0 $first linear /dev/vda 0
$first 4096 linear /dev/dm-0 0
$end $(($(blockdev --getsz /dev/vda) - end)) linear /dev/vda $end
END
dmsetup mknodes; mount -t ocfs2 /dev/mapper/volume /mnt/0
"""
WINDOW_IS_ERASED = "debugfs.ocfs2 -R 'stat //local_alloc:0001' /dev/vda | grep 'Total: 0 '"


@pytest.mark.parametrize("control", ["ours", "dlm_controld"])
def test_a_failure_during_a_recovery_leaks_the_reserved_clusters(control):
    with stock(Rig(nodes=2, kind="uml", suite=FASTEST, control=control, packages=(*PACKAGES, "dmsetup"))) as cluster:
        cluster.run(1, MOUNT_WITH_SEPARATE_JOURNAL).check()
        cluster.run(2, "mount -t ocfs2 /dev/vda /mnt/0 && cp /bin/sh /mnt/0 && sync").check()
        assert cluster.run(1, WINDOW_IS_ERASED).code == 1
        cluster.run(1, "dmsetup --noudevsync suspend journal").check()
        cluster.power_off(2)
        cluster.run(1, f"until {WINDOW_IS_ERASED}; do sleep 2; done").check()
        cluster.power_on(2)
        cluster.power_off(1)
        cluster.until("n2 mounts", lambda: cluster.run(2, "mount -t ocfs2 /dev/vda /mnt/0").code == 0)
        cluster.run(2, "cmp /bin/sh /mnt/0/sh && umount /mnt/0").check()
        fsck = cluster.run(2, VOLUME.fsck)
        assert VOLUME.damage(fsck.code, fsck.out) == "has leaked free clusters", fsck.out[-2000:]
