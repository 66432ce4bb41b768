"""Twenty failures on NVMe, under the workload of tests/failures: fsynced files, counters and disk images."""

import pytest

from tests.failures.workload import FILES, Workload
from tests.real.vm.images.image import RECOMMENDED
from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.nvme.lab import NvmeCluster, cluster_on_nvme

pytestmark = pytest.mark.apart

SECONDS = 600


def power_loss(cluster: NvmeCluster, victim: int) -> int:
    cluster.power_off(victim)
    return victim


def partition(cluster: NvmeCluster, _victim: int) -> int:
    """Both fence at once. The disk lets one win, and the other resets."""
    cluster.cut([1], [2])
    (survivor,) = cluster.until("one node resets", lambda: len(on := cluster.on) < 2 and on)
    cluster.lose(3 - survivor)
    return 3 - survivor


def partition_of_a_node_that_writes_on(cluster: NvmeCluster, victim: int) -> int:
    cluster.fence_while_it_writes(victim)
    return victim


def power_loss_after_a_restart_of_the_target(cluster: NvmeCluster, victim: int) -> int:
    """It keeps no keys, so the nodes need their operator, but may keep their mounts."""
    reserved = sum(len(cluster.lines(it, OCFS2, "reservation", action="reserve")) for it in (1, 2))
    cluster.target.restart()
    for number in (1, 2):
        cluster.until("status asks", lambda number=number: "has lost this node's key" in cluster.status(number))
    for number in (1, 2):
        cluster.run(number, "ours ocfs2_ctl fence unfence").check()
    cluster.until(
        "the disk is reserved again",
        lambda: sum(len(cluster.lines(it, OCFS2, "reservation", action="reserve")) for it in (1, 2)) > reserved,
    )
    return power_loss(cluster, victim)


def power_loss_with_one_path(cluster: NvmeCluster, victim: int) -> int:
    """The survivor has lost the controller that it has used so far."""
    cluster.run(3 - victim, "set -- /sys/class/nvme/*; [ $# = 1 ] || echo 1 >$1/delete_controller").check()
    return power_loss(cluster, victim)


SERIES = (
    (power_loss, partition, power_loss_after_a_restart_of_the_target, partition_of_a_node_that_writes_on, partition),
    (partition_of_a_node_that_writes_on, power_loss, partition, power_loss_with_one_path, power_loss),
    (partition, power_loss_with_one_path, partition_of_a_node_that_writes_on, power_loss, partition),
    (power_loss, partition_of_a_node_that_writes_on, partition, power_loss, power_loss_after_a_restart_of_the_target),
)


@pytest.mark.parametrize("series", range(len(SERIES)))
def test_files_and_images_survive_five_failures(series: int) -> None:
    with cluster_on_nvme() as cluster:
        workload, jobs = Workload([cluster.disks[0].point], 1000, RECOMMENDED), {}

        def await_writes() -> None:
            running = [job for number in cluster.on for job in jobs[number]]
            marks = [len(job.promises()) for job in running]

            def have_written() -> bool:
                assert not [error for job in running for error in job.errors()]
                return all(len(job.promises()) > mark for job, mark in zip(running, marks, strict=True))

            cluster.until("every job goes on", have_written)

        def check(number: int, *, again: bool = False) -> None:
            reader = cluster.guests[number]
            assert not workload.damaged_files(reader, SECONDS, again=again)
            assert not workload.lost_increments(reader, SECONDS)
            assert not workload.images.damage(reader)

        cluster.mount_all()
        workload.prepare(cluster.guests[1])
        for index, failure in enumerate(SERIES[series]):
            for number in {1, 2} - set(cluster.on):
                cluster.power_on(number)
                cluster.mount(number).check()
            jobs |= {number: workload.begin(cluster.guests[number]) for number in {1, 2} - jobs.keys()}
            await_writes()
            replays = {number: cluster.replays(number) for number in (1, 2)}
            victim = failure(cluster, 1 + (series + index) % 2)
            del jobs[victim]
            cluster.replayed(victim, replays[victim] + 1)
            await_writes()
            check(3 - victim)
            print(f"{failure.__name__} of n{victim}: passed", flush=True)
        (survivor,) = cluster.on
        workload.end(cluster.guests[survivor], SECONDS)
        check(survivor, again=True)
        cluster.umount_all()
        cluster.fsck()
        assert workload.images.flushed
        print(f"{workload.promised(FILES)} files and {workload.images.flushed} flushed writes to images are whole")
