"""`ocfs2_ctl validate` on LIO and tgt: storage that fences, and storage that does not."""

import hashlib
import subprocess

import pytest

from tests.real.vm.lab import network, uml
from tests.real.vm.lab.parts import Disks
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock
from tests.real.vm.scsi import lab as scsi
from tests.real.vm.scsi import lio
from tests.real.vm.scsi.lab import Storage, cluster_on
from tests.real.vm.scsi.target import Target
from tests.real.vm.validation.lab import POINT, VALIDATE, refusal, settled, validate

pytestmark = pytest.mark.apart


def content(cluster):
    with cluster.disks[0].image.open("rb") as image:
        return hashlib.file_digest(image, "sha256").digest()


def every_path_refuses_each_of_three_nodes_and_the_disk_is_unchanged(cluster, paths):
    before = content(cluster)
    assert "has never been tested" in cluster.run(3, "ours ocfs2_ctl check").check()
    result = validate(cluster, 1)
    assert result.passed
    assert [line.count("/dev/sd") for line in result.having("fine", "storage")] == [paths] * 3
    assert content(cluster) == before
    assert "has never been tested" not in cluster.run(3, "ours ocfs2_ctl check").check()
    print(cluster.run(2, VALIDATE).check())


def nodes_that_use_the_disk_are_left_out_and_undisturbed_and_a_real_fence_works_afterwards(cluster):
    cluster.mount(1).check()
    loop = "until [ -e /run/stop ]; do dd if=/dev/zero of=/mnt/0/f bs=4k count=1 conv=fsync; sleep 0.5; done"
    writer = cluster.begin(1, f"sh -c '{loop}'", "dd")
    cluster.begin(2, f"sh -c 'exec sleep 600 <>{cluster.disks[0].device}'", "user")
    result = validate(cluster, 1)
    assert (result.exit, result.passed, len(result.having("fine", "storage"))) == (0, False, 1)
    mounted, opened = result.having("skipped")
    assert "mounted volume" in mounted
    assert "sleep (pid" in opened
    assert "from 1 disk " in result.having("fine", "latency")[0]
    assert "rror" not in writer.read_text()
    cluster.run(1, "touch /run/stop; until umount /mnt/0; do sleep 0.2; done").check()

    cluster.mount_all()
    cluster.power_off(3)
    cluster.replayed(3)
    cluster.umount_all()
    cluster.fsck()


def a_wrong_clock_and_a_dead_path_are_named(cluster):
    cluster.run(2, "date -s '+20 seconds'").check()
    cluster.target.cut([1], 2)
    cluster.until("the path is down", lambda: "faulty" in cluster.run(1, "multipath -ll").out)
    result = validate(cluster, 1)
    clock, path = result.having("wrong")
    assert "the clock of n2 is " in clock
    assert "on n1: the path /dev/sd" in path
    assert ["could not be tried" in line for line in result.having("skipped")] == [True]


def test_three_nodes_with_one_path():
    with cluster_on(Storage(), nodes=3) as cluster:
        settled(cluster)
        every_path_refuses_each_of_three_nodes_and_the_disk_is_unchanged(cluster, paths=1)
        nodes_that_use_the_disk_are_left_out_and_undisturbed_and_a_real_fence_works_afterwards(cluster)


def test_three_nodes_with_two_paths():
    with cluster_on(Storage(paths=2), nodes=3) as cluster:
        settled(cluster)
        every_path_refuses_each_of_three_nodes_and_the_disk_is_unchanged(cluster, paths=2)
        a_wrong_clock_and_a_dead_path_are_named(cluster)


def test_a_port_that_drops_jumbo_frames_on_the_second_path_is_named(monkeypatch):
    card, port = uml._card, network.Switch.port

    def set_mtu(switch, name, mtu):
        subprocess.run((*switch.enter, "ip", "link", "set", name, "mtu", str(mtu)), check=True)
        return name

    monkeypatch.setattr(uml, "_card", lambda *words: f"{card(*words)},mtu=9000")
    monkeypatch.setattr(network.Switch, "port", lambda switch, *where: set_mtu(switch, port(switch, *where), 9000))
    with cluster_on(Storage(paths=2), nodes=2) as cluster:
        settled(cluster)
        # The lab's switch passes a packet of any size if it is still to be segmented.
        for guest in (cluster.guests[2], cluster.target.guest):
            guest.run("ip link set eth2 gso_max_segs 1").check()
        # Its ports limit only the frames that leave them, so the array's port drops only those of writes.
        arrays_port = set_mtu(cluster.lab.network, port(cluster.lab.network, lio.NUMBER, 2), 8982)
        lines = [it for it in validate(cluster, 1).lines if it["topic"] == "latency" and it["grade"] != "fine"]
        assert [(it["grade"], "MTU" in it["do"]) for it in lines] == [("wrong", True)] * 2
        for name, line in zip(("n1", "n2"), lines, strict=True):
            assert f"packets of 9000 bytes are lost from {name} to the array at 10.8.2." in line["what"]
        set_mtu(cluster.lab.network, arrays_port, 9000)
        assert validate(cluster, 1).passed
        set_mtu(cluster.lab.network, port(cluster.lab.network, 2, 2), 8982)
        [line] = (it for it in validate(cluster, 1).lines if (it["grade"], it["topic"]) == ("wrong", "latency"))
        assert line["what"].startswith("n2 can read 4 KiB from")
        assert "MTU" in line["do"]
        cluster.each(cluster.power_off, cluster.on)


def test_a_path_on_standby_is_named_and_left_out_but_one_that_is_unavailable_is_not():
    with cluster_on(Storage(paths=2, controllers=True)) as cluster:
        settled(cluster)
        cluster.target.set_state(2, lio.STANDBY)
        # Until multipathd's next test, any read marks that path as failed, and the check rightly says so.
        cluster.each(lambda node: cluster.wait(node, "multipathd show paths | grep 'active *ghost'"), cluster.on)
        result = validate(cluster, 1)
        assert result.passed
        assert ["on standby, and so not tested: /dev/sd" in it for it in result.having("fine", "storage")] == [True] * 2
        cluster.mount_all()
        assert "--yes-i-am-sure" in refusal(cluster, 1, f"{VALIDATE} --crash {POINT}")
        cluster.umount(1).check()
        cluster.target.set_state(2, lio.UNAVAILABLE)
        assert "unavailable state" in validate(cluster, 1).having("skipped", "storage")[0]


def test_the_check_finds_what_keeps_a_node_or_a_path_from_coming_back_and_its_remedy_works():
    with cluster_on(Storage(paths=2), nodes=1) as cluster:
        cluster.mount_all()
        assert cluster.run(1, "cat /proc/sys/kernel/panic").check().strip() == "10"
        assert "kernel.panic" not in cluster.run(1, "ours ocfs2_ctl check").check()
        name = cluster.run(1, "cat /sys/block/dm-0/dm/name").check().strip()
        cluster.run(1, f"echo 0 >/proc/sys/kernel/panic; multipathd unsetprstatus map {name}").check()
        found, remedy = (
            " ".join(cluster.run(1, "ours ocfs2_ctl check").out.split()),
            f"multipathd setprstatus map {name}",
        )
        assert ("kernel.panic is 0" in found, remedy in found) == (True, True), found
        cluster.run(1, f"{remedy} && ours ocfs2_ctl check").check()


def test_the_drill_is_allowed_on_an_array_without_the_command_for_the_test():
    with cluster_on(Storage()) as cluster:
        settled(cluster)
        cluster.target.guest.run("echo 0 >/sys/kernel/config/target/core/iblock_0/lun0/attrib/emulate_caw").check()
        assert ["lacks the command" in it for it in validate(cluster, 1).having("skipped")] == [True] * 2
        cluster.mount_all()
        assert "--yes-i-am-sure" in refusal(cluster, 2, f"{VALIDATE} --crash {POINT}")


def test_two_gateways_with_separate_keys_fail():
    with cluster_on(Storage(paths=2, gateways=True), nodes=2) as cluster:
        for number in cluster.on:
            cluster.until(
                "both have read the disk", lambda n=number: "disagree" in cluster.run(n, "ours ocfs2_ctl status").out
            )
        result = validate(cluster, 1)
        assert ["disagree, so a fenced node could still write" in it for it in result.having("wrong", "storage")] == [
            True
        ] * 2


class Tgt(Disks):
    """tgt has reservations, but neither PREEMPT AND ABORT nor COMPARE AND WRITE."""

    packages = scsi.PACKAGES

    def device(self, _volume):
        return "/dev/sda"

    def serve(self, lab, images):
        return Target(lab.home, images)

    def equip(self, cluster, hardware):
        return cluster.target.attach(hardware)

    def prepare(self, cluster, number):
        cluster.run(number, "modprobe -a virtio_scsi sd_mod; until [ -b /dev/sda ]; do sleep 0.2; done").check()


def test_tgt_fails_and_no_node_is_left_fenced():
    table = 'agent = "fence_scsi"\noptions = { devices = "/dev/sda", key_value = "hash" }'
    fencing = f'kind = "agents"\ntimeout = 300\n[[fencing.device]]\n{table}'
    with stock(emulated("QEMU is the initiator for tgt", storage=Tgt(), fencing=fencing)) as cluster:
        cluster.mount_all()
        cluster.umount_all()
        result = validate(cluster, 1)
        for cause in ("does not support PREEMPT AND ABORT", "tgt refuses a node's writes after each new login"):
            assert sum(cause in it for it in result.having("wrong", "devices")) == 2
        assert len(result.having("wrong", "devices")) == 4
        assert ["lacks the command" in it for it in result.having("skipped", "storage")] == [True] * 2
        cluster.mount_all()
        cluster.umount_all()
