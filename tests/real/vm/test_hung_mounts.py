"""Status must not say OK while a mount or an unmount hangs, and must not object to a volume that is merely unlisted."""

import time

import pytest

from ocfs2_controld.plugins.health.problems import MOUNT_SECONDS
from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart

MAP = """set -e; modprobe dm_delay; size=$(blockdev --getsz /dev/vda)
printf "{}" | dmsetup --noudevsync create vol; dmsetup mknodes"""
LINEAR = MAP.format("0 $size linear /dev/vda 0")
HANGING = {
    "ocfs2": MAP.format("0 $size delay /dev/vda 0 0 /dev/vda 0 3600000"),
    "gfs2": MAP.format(r"0 2048 linear /dev/vda 0\n2048 $((size - 2048)) delay /dev/vda 2048 3600000"),
}
"""Disks on which a mount joins and then hangs. GFS2's writes nothing, so it is held at a read beyond the superblock."""
PACKAGES = ("dmsetup", "libdevmapper1.02.1", "gfs2-utils")
RIG = Rig(3, timeouts="stuck = 30", packages=PACKAGES)
each_filesystem = pytest.mark.parametrize("filesystem", ["ocfs2", "gfs2"])


def mount(cluster, filesystem, numbers):
    for number in numbers:
        cluster.run(number, LINEAR).check()
    if filesystem == "gfs2":
        cluster.run(numbers[0], f"{mkfs_gfs2('vm', journals=3)} -r 32 /dev/mapper/vol").check()
    for number in numbers:
        cluster.run(number, f"modprobe {filesystem}; mount -t {filesystem} /dev/mapper/vol /mnt/0").check()


def status(cluster, number):
    return cluster.run(number, "ours ocfs2_ctl status").out


@each_filesystem
def test_an_unmount_on_a_node_without_its_disk_does_not_stop_its_fence(filesystem):
    with stock(RIG) as cluster:
        mount(cluster, filesystem, (1, 2, 3))
        cluster.run(3, "date >/mnt/0/file; dmsetup --noudevsync suspend --nolockfs vol").check()
        reader = cluster.begin(1, "sh -c 'cat /mnt/0/file; echo done'", "reader")
        cluster.until("the countdown begins", lambda: "n3 will be fenced" in status(cluster, 1))
        cluster.begin(3, "umount /mnt/0", "umount")
        cluster.until("n1 has read the file", lambda: "done" in reader.read_text())
        assert [node for node, _ in cluster.fenced] == [3]


@each_filesystem
def test_a_hung_mount_is_shown_on_all_members_and_a_lazy_unmount_on_none(filesystem):
    with stock(RIG) as cluster:
        mount(cluster, filesystem, (1, 2))
        cluster.begin(2, "sh -c 'cd /mnt/0 && umount -l /mnt/0 && sleep 3600'", "user")
        cluster.until("n2 has unmounted", lambda: cluster.run(2, "grep /mnt/0 /proc/mounts").code)
        since = time.monotonic()
        cluster.run(3, HANGING[filesystem]).check()
        cluster.begin(3, f"sh -c 'modprobe {filesystem}; mount -t {filesystem} /dev/mapper/vol /mnt/0'", "mount")
        for number in cluster.on:
            cluster.until("status names n3", lambda n=number: "does not finish on n3" in status(cluster, n), 240)
        assert time.monotonic() - since > MOUNT_SECONDS
        assert not cluster.lines(2, OCFS2, "kernel_problem")
        assert not cluster.fenced
