"""A crash of an array with and without a volatile write cache, and the manual's way to end the wait."""

import pytest

from tests.real.vm.lab.site import site
from tests.real.vm.scsi.lab import of_storage_page
from tests.support.late_storage import LateStorage, wait_for_paths
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
WRITE = "yes {} | dd of=/srv/vm/file bs=1M count=1 iflag=fullblock conv=notrunc,fsync"
QUEUES = "multipathd show maps raw format %Q"


def set_up(cluster):
    """Follow the guide with --yes alone. Returns what the fence's setup has said."""
    disk = cluster.disks[0].device
    wait_for_paths(cluster, 2)
    said = everywhere(cluster, f"udevadm settle; ocfs2_ctl fence setup scsi --yes {disk}")[0]
    for node in cluster.on:
        typed(cluster, node, f"ocfs2_ctl setup volume --yes {'--format' * (node == 1)} {disk} /srv/vm")
    typed(cluster, 1, WRITE.format("old"))
    return said


def crash_under_a_write(cluster):
    """The array has the write in its memory when it loses power. Returns the file that a successful fsync creates."""
    cluster.target.hold(0)
    cluster.begin(1, f"{WRITE.format('new')} && touch /out/acknowledged", "writer")
    unwritten = "awk '/^(Dirty|Writeback):/ { n += $2 } END { exit n < 200 }' /proc/meminfo"
    cluster.until("the array has the write", lambda: cluster.target.guest.run(unwritten).code == 0)
    cluster.target.cut(cluster.on)
    cluster.target.restart()
    return cluster.guests[1].out / "acknowledged"


def test_no_fsync_succeeds_for_a_write_that_the_cache_has_lost():
    with site(nodes=1, storage=LateStorage(paths=2, disguised=True, backstore=("fileio", "buffered"))) as cluster:
        cluster.check_kernel_log = lambda: None  # OCFS2 may panic
        assert "--wait-for-array" in set_up(cluster)
        assert typed(cluster, 1, "ocfs2_ctl check").count("write cache, so") == 1
        acknowledged = crash_under_a_write(cluster)
        cluster.until("the write fails", lambda: not cluster.on or cluster.run(1, "pgrep -x dd").code)
        assert not acknowledged.exists()
        cluster.each(cluster.power_off, cluster.on)


def test_an_array_without_a_cache_is_waited_for_and_loses_nothing():
    with site(nodes=2, storage=LateStorage(paths=2, disguised=True, backstore=("fileio",))) as cluster:
        assert "write cache" not in set_up(cluster) + typed(cluster, 1, "ocfs2_ctl check")
        acknowledged = crash_under_a_write(cluster)
        cluster.wait(1, f"{QUEUES} | grep sec")  # it has no path, and counts down
        cluster.target.repair(cluster.on)
        cluster.until("the fsync succeeds", acknowledged.exists)
        assert typed(cluster, 2, "uniq /srv/vm/file") == "new\n"


def test_the_wait_is_ended_without_losing_the_fence():
    with site(nodes=1, storage=LateStorage(paths=2, disguised=True)) as cluster:
        set_up(cluster)
        setup = f"ocfs2_ctl fence setup scsi --yes {cluster.disks[0].device}"
        typed(cluster, 1, f"{setup} --wait-for-array")
        cluster.wait(1, f"{QUEUES} | grep -x '180 chk'")
        assert "Nothing needs to change" in typed(cluster, 1, setup)
        typed(cluster, 1, of_storage_page("end-wait-multipath"))
        cluster.wait(1, "! dmsetup table | grep queue_if_no_path")
        assert "Nothing needs to change" in typed(cluster, 1, setup)
        typed(cluster, 1, f"ocfs2_ctl fence test; {WRITE.format('new')}")
