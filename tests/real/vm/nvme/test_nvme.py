"""NVMe reservations on Linux's own target, with native multipath. test_failures.py has a series of failures."""

import pytest

from tests.real.vm.lab.writers import Writers
from tests.real.vm.nvme.lab import cluster_on_nvme
from tests.real.vm.nvme.target import ADDRESSES
from tests.real.vm.scsi.load import Load
from tests.real.vm.validation.lab import settled, validate
from tests.support.manual import DOCS, blocks


@pytest.mark.long
def test_a_node_that_is_cut_off_and_still_writes_is_fenced() -> None:
    with cluster_on_nvme() as cluster:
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
def test_validation_has_each_controller_refuse_a_flush() -> None:
    with cluster_on_nvme() as cluster:
        settled(cluster)
        result = validate(cluster, 1)
        assert [line.count("/dev/nvme") for line in result.having("fine", "storage")] == [2, 2]
        assert result.having("wrong") == result.having("wrong", "clocks")  # the lab sets them only roughly
        cluster.target.guest.run("echo inaccessible >/sys/kernel/config/nvmet/ports/2/ana_groups/1/ana_state").check()
        cluster.mount(2).check()
        (line,) = validate(cluster, 1).having("fine", "storage")
        assert line.endswith("by PREEMPT, on /dev/nvme0; on standby, and so not tested: /dev/nvme1")
        cluster.umount(2).check()
        cluster.mount_all()
        cluster.umount_all()
        cluster.fsck()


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


@pytest.mark.apart
def test_a_new_controller_gets_no_time_out_and_the_manual_clears_the_reservation() -> None:
    with cluster_on_nvme() as cluster:
        settled(cluster)
        cluster.run(1, "pkill -STOP _controld").check()
        cluster.power_off(2)
        cluster.install(1, "udev", "libsystemd-shared")
        lines = "".join(f"--transport=tcp --traddr={address} --trsvcid=4420\n" for address in ADDRESSES)
        script = f"""
            set -e; nvme disconnect-all; /lib/systemd/systemd-udevd --daemon
            echo '{lines}' >/etc/nvme/discovery.conf
            cat /proc/sys/kernel/random/uuid >/etc/nvme/hostid; echo nqn.2007-09.invalid.lab:new >/etc/nvme/hostnqn
            nvme connect-all; nvme connect-all || true; udevadm settle
        """
        cluster.run(1, script).check()
        assert cluster.run(1, "cat /sys/class/nvme/*/ctrl_loss_tmo").check().split() == ["off", "off"]
        commands = dict(blocks(DOCS / "recipes.md"))["text nvme-clear"].replace("DISK", "/dev/nvme?n1")
        first, *_, last = (cluster.run(1, command).check() for command in commands.splitlines())
        assert (first.count("rkey"), last.count("rkey")) == (2, 0)
