"""`ocfs2_ctl grow` on a plain disk, with the kernel's heap checked. test_users.py has the same on shared LVM."""

import shlex
import sys

import pytest

from libo2cb.kernel.disks import resize
from tests.real.vm.lab import heap
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock
from tests.support.stock_guests import mount_small

pytestmark = pytest.mark.apart

MEGABYTES = 4300
GROW = "ours ocfs2_ctl grow --rescanned /mnt/0"
HOLD = """
import os, sys
from libo2cb.kernel.dlm.user_lock import exclusive_lock
with exclusive_lock(*sys.argv[1:]):
    print("locked", flush=True)
    open("/run/release").read()
"""


@pytest.fixture(scope="module")
def booted():
    try:
        with stock(
            emulated("the heap checks", blank=1, megabytes=MEGABYTES, kernel_options=heap.SLUB_DEBUG)
        ) as cluster:
            yield cluster
    except Unavailable as why:
        pytest.skip(str(why))


@pytest.fixture
def cluster(booted):
    yield booted
    booted.umount_all()
    booted.until("the lockspace has ended", lambda: not any(booted.run(n, "ls /sys/kernel/dlm").out for n in booted.on))
    booted.fsck()
    assert [heap.take_reports(booted, node) for node in booted.on] == ["", ""]


def megabytes(cluster, node):
    return int(cluster.run(node, "df -BM --output=size /mnt/0").check().split()[-1].removesuffix("M"))


@pytest.mark.parametrize(
    ("size", "block", "more"),
    [
        (1100, 4096, "-C 4096"),  # a new group has a backup superblock
        (126, 4096, "-C 4096 --fs-features=metaecc"),  # the last group is full
        (3900, 512, "-C 4096 --fs-features=metaecc,noindexed-dirs"),  # more groups than chains
        (200, 4096, "-C 262144"),  # one group
    ],
)
def test_the_other_node_can_use_the_new_space(cluster, size, block, more):
    mount_small(cluster, size, block, more)
    cluster.run(2, "cp /bin/bash /mnt/0/before").check()
    assert f"the filesystem has {MEGABYTES} MiB" in cluster.run(1, GROW).check()
    cluster.run(2, f"fallocate -l {MEGABYTES - 150}M /mnt/0/big && cp /bin/bash /mnt/0/after").check()
    cluster.run(1, "cmp /bin/bash /mnt/0/before && cmp /bin/bash /mnt/0/after").check()


def test_only_one_node_grows_it_at_a_time(cluster):
    mount_small(cluster, 100)
    cluster.run(2, "mkfifo /run/release").check()
    holder = cluster.begin(2, shlex.join((sys.executable, "-c", HOLD, cluster.disks[0].uuid, resize.LOCK)), "holder")
    cluster.until("n2 has the lock", lambda: holder.exists() and holder.read_text())
    assert "is being grown by another program" in cluster.run(1, GROW).out
    assert megabytes(cluster, 1) == 100
    cluster.run(2, "echo >/run/release; while pgrep -f exclusive_loc[k]; do sleep 0.2; done").check()
    for node in cluster.on:
        cluster.run(node, GROW).check()
        assert megabytes(cluster, node) == MEGABYTES


def test_two_nodes_grow_it_in_turn(cluster):
    """With tunefs.ocfs2 the second would damage its heap, and read an old size from the disk."""
    mount_small(cluster, 1100)
    for node, size in ((1, 1200), (2, 4096)):  # the second stops one cluster short of the backup superblock
        grow = f"from libo2cb.kernel.disks.resize import *; grow_mounted('/dev/vda', '/mnt/0', {size << 20})"
        cluster.guests[node].run([sys.executable, "-c", grow]).check()
        assert megabytes(cluster, node) == size
    assert f"has {MEGABYTES} MiB" in cluster.run(1, GROW).check()


def test_a_filesystem_that_ends_at_a_backup_superblock_is_left_alone(cluster):
    mount_small(cluster, 4096)
    assert "cannot grow from exactly 4 GiB" in cluster.run(1, GROW).out
    assert megabytes(cluster, 1) == 4096


def test_a_local_filesystem_grows_too(cluster):
    cluster.run(1, "mkfs.ocfs2 -F -q -M local -J size=8M -b 4096 /dev/vdb 25600; mount /dev/vdb /mnt/1").check()
    assert f"has {MEGABYTES} MiB" in cluster.run(1, "ours ocfs2_ctl grow --rescanned /mnt/1").check()
