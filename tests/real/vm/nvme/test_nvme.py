"""NVMe reservations on Linux's own target, with native multipath. test_failures.py has a series of failures."""

import pytest

from tests.real.vm.lab.writers import Writers
from tests.real.vm.nvme.lab import cluster_on_nvme
from tests.real.vm.scsi.load import Load
from tests.real.vm.validation.lab import settled, validate


@pytest.mark.apart
def test_each_controller_passes_the_validation_and_then_fences_a_node_that_still_writes() -> None:
    with cluster_on_nvme() as cluster:
        settled(cluster)
        result = validate(cluster, 1)
        assert [line.count("/dev/nvme") for line in result.having("fine", "storage")] == [2, 2]
        assert result.having("wrong") == result.having("wrong", "clocks")  # the lab sets them only roughly

        cluster.mount_all()
        writers = Writers(cluster)
        writers.begin()
        cluster.fence_while_it_writes(2)
        writers.cut_off(2)
        cluster.replayed(2)
        writers.go_on(1)
        writers.end()
        assert writers.check(1)
        cluster.umount_all()
        cluster.fsck()


@pytest.mark.apart
def test_a_busy_survivor_keeps_the_disk_through_an_abort() -> None:
    with cluster_on_nvme() as cluster:
        cluster.mount_all()
        assert "(PREEMPT AND ABORT)" in cluster.status(1)
        load = Load(cluster, 1)
        cluster.fence_while_it_writes(2)
        cluster.replayed(2)
        load.goes_on()


@pytest.mark.apart
def test_the_setup_refuses_a_disk_without_reservations_and_a_clone_does_not_register() -> None:
    with cluster_on_nvme(blank=1) as cluster:
        good, plain = (disk.device for disk in cluster.disks)
        cluster.mount(1).check()
        for words, why in (
            (f"nvme {plain}", "does not support persistent reservations"),
            (f"scsi {good}", f"ocfs2_ctl fence setup nvme {good}"),
        ):
            assert why in " ".join(cluster.run(1, f"ours ocfs2_ctl fence setup {words} --yes").out.split())
        assert "only a real fence" not in cluster.run(1, "ours ocfs2_ctl fence test").check()
        found = cluster.run(1, "ours ocfs2_ctl check").out
        assert "it cannot keep them" in " ".join(found.split()), found
        assert "ctrl_loss_tmo" not in found
        setting = "/sys/class/nvme/nvme1/ctrl_loss_tmo"
        assert setting in cluster.run(1, f"echo 600 >{setting}; ours ocfs2_ctl check").out
        cluster.run(1, f"ours ocfs2_ctl fence setup nvme --yes {good}").check()
        assert setting not in cluster.run(1, "ours ocfs2_ctl check").out

        cluster.power_off(2)
        cluster.boot(2)
        cluster.run(2, f"nvme disconnect-all; {cluster.target.connect(1)}").check()
        cluster.enter(2)
        twins = "this node and n1 both reach the shared disks with the NVMe host id"
        cluster.until("n2 names its twin", lambda: twins in cluster.status(2))
        assert "host id of n1" in " ".join(cluster.run(2, f"ours ocfs2_ctl fence setup nvme --yes {good}").out.split())
        cluster.run(1, "dd if=/dev/zero of=/mnt/0/file bs=4k count=4 conv=fsync").check()
        cluster.umount_all()
