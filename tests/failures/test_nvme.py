"""Twenty failures on NVMe, while both nodes write fsynced files and disk images."""

import pytest

from tests.real.vm.images.image import Image, whole_lines
from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.writers import Writers
from tests.real.vm.nvme.lab import NvmeCluster, cluster_on_nvme
from tests.real.vm.nvme.target import ADDRESSES

pytestmark = [pytest.mark.apart, pytest.mark.series]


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
    """The survivor's first path is down. Its controller is not deleted, as docs/storage.md demands."""
    controller = "/sys/class/nvme/nvme0"
    cut = f"ip route add unreachable {ADDRESSES[0]}; echo 1 >{controller}/reset_controller"  # noticed at once
    cluster.run(3 - victim, f"{cut}; grep -x connecting {controller}/state").check()
    return power_loss(cluster, victim)


SERIES = (
    (power_loss, partition, power_loss_after_a_restart_of_the_target, partition_of_a_node_that_writes_on, partition),
    (partition_of_a_node_that_writes_on, power_loss, partition, power_loss_with_one_path, power_loss),
    (partition, power_loss_with_one_path, partition_of_a_node_that_writes_on, power_loss, partition),
    (power_loss, partition_of_a_node_that_writes_on, partition, power_loss, power_loss_after_a_restart_of_the_target),
)


def flushes(image: Image) -> int:
    return sum(line.startswith("F ") for line in whole_lines(image.ledger))


@pytest.mark.parametrize("series", range(len(SERIES)))
def test_files_and_images_survive_five_failures(series: int) -> None:
    with cluster_on_nvme() as cluster:
        writers, images, flushed = Writers(cluster, rest=1000), {}, 0

        def begin(number: int, name: str) -> None:
            cluster.mount(number).check()
            writers.begin(number)
            images[number] = [Image.new(f"/mnt/0/{name}.{form}", form, 4) for form in ("raw", "qcow2")]
            for image in images[number]:
                image.begin(cluster.guests[number], rest=1000)

        def await_writes() -> None:
            marks = {image: flushes(image) for number in cluster.on for image in images[number]}
            cluster.until("each image is flushed", lambda: all(flushes(it) > mark for it, mark in marks.items()))
            writers.go_on(files=2)

        def check_images(writer: int, reader: int) -> int:
            """Returns how many flushed writes they have."""
            assert not [text for image in images[writer] for text in image.damage(cluster.guests[reader])]
            return sum(image.flushed for image in images.pop(writer))

        for index, failure in enumerate(SERIES[series]):
            for number in {1, 2} - set(cluster.on):
                cluster.power_on(number)
            for number in {1, 2} - images.keys():
                begin(number, f"n{number}-{index}")
            await_writes()
            replays = {number: cluster.replays(number) for number in (1, 2)}
            victim = failure(cluster, 1 + (series + index) % 2)
            writers.cut_off(victim)
            cluster.replayed(victim, replays[victim] + 1)
            await_writes()
            writers.check(3 - victim)
            flushed += check_images(victim, 3 - victim)
            print(f"{failure.__name__} of n{victim}: passed", flush=True)

        (survivor,) = cluster.on
        writers.end()
        for image in images[survivor]:
            image.stop(cluster.guests[survivor])
            assert not image.wait(cluster.guests[survivor])
        flushed += check_images(survivor, survivor)
        files = writers.check(survivor, again=True)
        cluster.umount_all()
        cluster.fsck()
        assert flushed
        print(f"{files} files and {flushed} flushed writes to images are whole")
