"""GFS2 on the O2CB engine recovers from a power loss, by the heartbeat alone. series.py has the other failures."""

import time

import pytest

from libo2cb.engine.o2cb.host import Region, read_slots
from libo2cb.engine.o2cb.witness import MIN_BEATS
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.corosync import NAME, TREE
from tests.real.vm.o2cb.lab import MKFS_GFS2, O2cbCluster, o2cb_cluster


class PatientCluster(O2cbCluster):
    """With time-outs that a busy host does not reach, and without LVM."""

    packages = ("gfs2-utils",)
    dead_threshold = 11
    idle_timeout_ms = 30_000
    step_seconds = 300


@pytest.fixture
def cluster():
    try:
        with o2cb_cluster(2, "local", PatientCluster) as cluster:
            yield cluster
    except Unavailable as why:
        pytest.skip(str(why))


def await_beats(cluster, node, count):
    """Silence proves a reset only to a daemon that has seen the node's heartbeat."""
    disk, stamps = cluster.disks[0], set()
    where = cluster.do(1, f"cd {TREE}/{NAME}/heartbeat/{disk.uuid}; cat start_block block_bytes")
    start, size = map(int, where.split())

    def enough():
        stamps.add(read_slots(Region(disk.image, start * size, size, node))[node].stamp)
        return len(stamps) > count

    cluster.until(f"n{node} writes its heartbeat", enough)


@pytest.mark.long
def test_a_dead_nodes_file_is_read_only_after_its_fence(cluster):
    cluster.do(1, f"{MKFS_GFS2} /dev/vdb {160 << 8}")
    cluster.each(lambda node: cluster.do(node, "mount -t gfs2 /dev/vdb /mnt/1"), cluster.on)
    cluster.do(2, "seq 5000 >/mnt/1/file; sync /mnt/1/file /mnt/1")
    assert "fencing: heartbeat" in cluster.status(1)
    await_beats(cluster, 2, MIN_BEATS + 1)

    life, began = cluster.life(2), time.monotonic()
    cluster.power_off(2)
    cluster.run(1, "seq 5000 | cmp - /mnt/1/file").check()
    # O2CB takes the node for dead after one dead time. The proof of its reset takes two.
    assert time.monotonic() - began > 1.5 * 2 * cluster.dead_threshold
    cluster.until("the fence is in the log", lambda: cluster.has_logged(1, "life_fenced", life))
    assert cluster.guests[1].messages("jid=.: Replayed")
    cluster.do(1, "umount /mnt/1; fsck.gfs2 -n /dev/vdb")


@pytest.mark.apart
def test_fsck_refuses_a_classic_volume_and_gfs2_until_their_user_is_gone_and_then_replays_its_journals(cluster):
    cluster.do(1, f"{MKFS_GFS2} /dev/vdb {160 << 8}; {cluster._mkfs} -b 4096 /dev/vdc")
    cluster.do(2, "mount -t gfs2 /dev/vdb /mnt/1; mount -t ocfs2 /dev/vdc /mnt/2")
    for disk in ("/dev/vdb", "/dev/vdc"):
        refusal = cluster.do(1, f"! ours ocfs2_ctl fsck --yes {disk}")
        assert "n2" in refusal.partition("is not checked")[2]
    await_beats(cluster, 2, MIN_BEATS + 1)
    cluster.do(2, "seq 5000 | tee /mnt/1/file >/mnt/2/file; sync /mnt/[12]/file")
    life = cluster.life(2)
    cluster.power_off(2)
    cluster.until("the fence is in the log", lambda: cluster.has_logged(1, "life_fenced", life))
    for disk in ("/dev/vdb", "/dev/vdc"):
        assert "was not repaired" in cluster.do(1, f"! ours ocfs2_ctl fsck --dry-run {disk}")
        assert f"{disk} is clean" in cluster.do(1, f"ours ocfs2_ctl fsck --yes {disk}")
    cluster.do(1, "mount -t gfs2 /dev/vdb /mnt/1; mount -t ocfs2 /dev/vdc /mnt/2; cmp /mnt/[12]/file")
