"""Fences and validations on a busy LIO, whose PREEMPT AND ABORT hits the writes of all nodes or of none."""

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.scsi.lab import Storage, cluster_on
from tests.real.vm.scsi.load import Load
from tests.real.vm.validation.lab import validate

pytestmark = pytest.mark.apart


@pytest.mark.parametrize("paths", [1, 2])
def test_a_busy_survivor_keeps_the_disk_when_it_fences_the_holder(paths):
    with cluster_on(Storage(paths=paths)) as cluster:
        cluster.mount_all()
        holder = cluster.target.holder()
        cluster.wait(holder, "ours ocfs2_ctl status | tr -s '\\n ' ' ' | grep 'PREEMPT and login'")
        cluster.target.slow_down(10)
        load = Load(cluster, 3 - holder)
        cluster.power_off(holder)
        cluster.replayed(holder)
        load.goes_on()


@pytest.mark.parametrize("unrecognised", [False, True])
def test_a_busy_node_is_not_disturbed_by_the_validation_of_the_holder(unrecognised):
    with cluster_on(Storage(unrecognised=unrecognised)) as cluster:
        cluster.mount_all()
        holder = cluster.target.holder()
        cluster.umount(holder).check()
        cluster.target.slow_down(10)
        load = Load(cluster, 3 - holder)
        result = validate(cluster, holder)
        assert ["by PREEMPT, on" in line for line in result.having("fine", "storage")] == [True]
        assert any("the abort was not tested" in line for line in result.having("note")) == unrecognised
        load.goes_on()


def test_no_slow_write_of_the_victim_reaches_the_disk_after_its_fence():
    with cluster_on(Storage()) as cluster:

        def unused_sectors():
            with cluster.disks[0].image.open("rb") as image:
                return image.read(10 * 512)[5 * 512 :]

        cluster.mount_all()
        survivor, before = cluster.target.holder(), unused_sectors()
        victim = 3 - survivor
        cluster.target.slow_down(5000)
        for sector in range(5, 10):  # staggered, so that one has just begun when the key goes
            write = f"dd if=/dev/urandom of=/dev/sda seek={sector} count=1 oflag=direct"
            cluster.begin(victim, f"sh -c 'sleep {sector - 5}; while {write}; do :; done'", "dd")
        cluster.until("the victim writes", lambda: unused_sectors() != before)
        cluster.run(victim, f"pkill -STOP -x {OCFS2}").check()  # so that it loses the race
        cluster.lives.remove(cluster.guests[victim])  # it may panic
        cluster.cut([survivor], [victim])
        cluster.event(survivor, OCFS2, "life_fenced")
        at_the_fence = unused_sectors()
        cluster.target.slow_down(0)  # this completes the writes that are still delayed
        cluster.guests[victim].close()
        assert unused_sectors() == at_the_fence
