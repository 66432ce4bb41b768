"""Classic volumes on the stock kernel: disk heartbeat, and the nodes that o2cb_controld makes from corosync's nodelist.

No guest has a cluster.conf. With this driver a node is in the kernel because it is configured, whether it is up or not.
"""

import re
import shutil
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.real.vm.lab.classic import DEVICE, POINT, Classic
from tests.real.vm.lab.corosync import CLASSIC, NAME, O2CB, Cluster
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.pool import Regions, VmLab

FENCING = r"fencing this node because it is connected to a half-quorum"


@contextmanager
def classic(vms: VmLab, title: str) -> Iterator[Classic]:
    """Guests 1 and 2, which have both mounted the volume."""
    for program in ("corosync", "mkfs.ocfs2", "strace"):
        if shutil.which(program) is None:
            pytest.skip(f"there is no {program}")
    with Cluster.up(vms, (1, 2), CLASSIC, f"classic: {title}") as cluster:
        it = Classic(cluster)
        it.make()
        cluster.until("the node entries of both match the nodelist", lambda: it.trees(1, 2) == [_nodes(1, 2)] * 2)
        for number in (1, 2):
            assert cluster.run(number, "ls /etc/ocfs2/cluster.conf").code != 0
            it.shorten(number)
        for number in (1, 2):
            it.mount(number)
        yield it


def _nodes(*numbers: int) -> dict[str, str]:
    return {f"n{number}": VmLab.address(number) for number in numbers}


@pytest.mark.long
def test_two_guests_mount_and_a_third_node_comes_and_goes(vms: VmLab) -> None:
    with classic(vms, "two guests, and a third node in the configuration") as it:
        cluster = it.cluster
        it.write(1, "of1", "one")
        it.write(2, "of2", "two")
        assert (it.read(2, "of1"), it.read(1, "of2")) == ("one", "two")
        cluster.until("each node sees the other's heartbeat", lambda: it.beats(1) == it.beats(2) == [1, 2])

        cluster.add(3)
        cluster.until("both nodes have an entry for n3", lambda: it.trees(1, 2) == [_nodes(1, 2, 3)] * 2)
        cluster.drop(3)
        cluster.until("n3 is gone from both", lambda: it.trees(1, 2) == [_nodes(1, 2)] * 2)
        assert cluster.done(1, "node/n3") == cluster.done(2, "node/n3") == ["mkdir node/n3", "rmdir node/n3"]

        for number in (2, 1):
            it.umount(number)
        it.check()


@pytest.mark.long
def test_volume_with_global_heartbeat_mounts_with_our_node_entries(vms: VmLab, tmp_path: Path) -> None:
    with Cluster.up(vms, (1, 2), CLASSIC, "classic: global heartbeat") as cluster:
        it = Classic(cluster)
        it.make("--global-heartbeat")
        cluster.until("the node entries of both match the nodelist", lambda: it.trees(1, 2) == [_nodes(1, 2)] * 2)
        refused = cluster.run(1, f"mkdir -p {POINT} && mount.ocfs2 {DEVICE} {POINT}")
        assert "Heartbeat mode is invalid" in refused.out
        for number in (1, 2):
            it.shorten(number)
            it.beat_globally(number)
            cluster.run(number, f"mkdir -p {POINT} && mount.ocfs2 {DEVICE} {POINT}").check()
        assert it.trees(1, 2) == [_nodes(1, 2)] * 2, "an empty cluster.conf must not remove nodes"
        it.write(1, "of1", "one")
        assert it.read(2, "of1") == "one"
        assert "region in use" in cluster.run(1, f"o2cb stop-heartbeat {NAME}").out, (
            "it should be refused under a mount"
        )
        it.write(1, "of1b", "still")
        assert it.read(2, "of1b") == "still"
        for number in (1, 2):
            cluster.run(number, f"umount -i {POINT}").check()
            cluster.run(number, f"o2cb stop-heartbeat {NAME}").check()
            assert not it.regions(number)
        it.check()
        # Files can be copied out without a running cluster, as mount.ocfs2 advises when it refuses nocluster.
        copy = ["debugfs.ocfs2", "-R", f"rdump /. {tmp_path}", str(cluster.lab.disk)]
        subprocess.run(copy, check=True, capture_output=True)
        assert [file.read_text() for file in tmp_path.rglob("of1")] == ["one"]


_BY_HAND = """
set -e
cd /sys/kernel/config/cluster
mkdir san_cluster san_cluster/node/n1
cd san_cluster/node/n1
echo 7777 >ipv4_port; echo 10.9.0.1 >ipv4_address; echo 1 >num; echo 1 >local
head -c 4194304 /dev/zero >/dev/vda
if mkfs.ocfs2 -F -q -N 2 --cluster-stack=o2cb --cluster-name=san_cluster /dev/vda </dev/null; then exit 1; fi
mkfs.ocfs2 -F -q -N 2 /dev/vda </dev/null
mkdir -p /run/o2
mount.ocfs2 /dev/vda /run/o2
umount /run/o2
"""


@pytest.mark.long
def test_cluster_whose_name_mkfs_refuses_can_use_volumes_without_a_name(vms: VmLab) -> None:
    guest = vms.guest()
    with guest.scenario("classic: a cluster called san_cluster"):
        vms.load(guest, Regions.STOCK, *CLASSIC.modules)
        guest.run(_BY_HAND).check()


@pytest.mark.apart
def test_third_guest_is_added_live_and_kept_while_it_heartbeats(vms: VmLab) -> None:
    with classic(vms, "a third guest comes, mounts, and is taken out") as it:
        cluster = it.cluster
        cluster.add(3)
        cluster.until("both nodes have an entry for n3", lambda: it.trees(1, 2) == [_nodes(1, 2, 3)] * 2)
        cluster.power_on(3)
        cluster.until("n3 has entries for all nodes", lambda: cluster.tree(3) == _nodes(1, 2, 3))
        it.shorten(3)
        it.mount(3)
        it.write(3, "of3", "three")
        assert [it.read(number, "of3") for number in (1, 2)] == ["three"] * 2

        # It is taken out of the configuration, and has it mounted: it stays.
        cluster.drop(3)
        for number in (1, 2):
            queued = cluster.event(number, O2CB, "change_queued", number=3)
            assert re.search("still sees its disk heartbeat on", queued["cause"])
        assert it.trees(1, 2) == [_nodes(1, 2, 3)] * 2
        assert cluster.run(1, "rmdir /sys/kernel/config/cluster/demo/node/n3").code != 0
        it.write(3, "of3b", "more")
        assert it.read(1, "of3b") == "more"

        it.umount(3)
        cluster.until("n3 is gone from both", lambda: it.trees(1, 2) == [_nodes(1, 2)] * 2)
        assert cluster.done(1, "node/n3") == ["mkdir node/n3", "rmdir node/n3"]
        for number in (2, 1):
            it.umount(number)
        it.check()


@pytest.mark.long
def test_a_guest_dies_and_the_others_recover_it_by_themselves(vms: VmLab) -> None:
    with classic(vms, "a guest dies") as it:
        cluster = it.cluster
        it.write(2, "of2", "fsynced")
        begin = time.monotonic()
        cluster.power_off(2)
        assert it.read(1, "of2") == "fsynced"
        print(f"what n2 had locked was read {time.monotonic() - begin:.1f} s after its death")
        cluster.until("corosync has lost it", lambda: cluster.ring(1) == [1])
        print(f"corosync had lost it {time.monotonic() - begin:.1f} s after")
        cluster.until("no heartbeat is seen", lambda: it.beats(1) == [1])
        cluster.until("it is recovered", lambda: cluster.guests[1].messages("Recovery|recover|Begin replay"))
        print(*cluster.guests[1].messages("o2|ocfs2"), sep="\n")
        assert cluster.tree(1) == _nodes(1, 2), "a node that is configured stays"
        assert cluster.done(1, "node/n2") == ["mkdir node/n2"]

        cluster.forget(2)
        cluster.power_on(2)
        cluster.until("the node entries of both match the nodelist", lambda: it.trees(1, 2) == [_nodes(1, 2)] * 2)
        it.shorten(2)
        it.mount(2)
        assert it.read(2, "of2") == "fsynced"
        for number in (2, 1):
            it.umount(number)
        it.check()


@pytest.mark.apart
def test_network_partition_removes_no_node_while_the_disk_heartbeat_continues(vms: VmLab) -> None:
    with classic(vms, "the network is cut, the disk is not") as it:
        cluster = it.cluster
        it.write(2, "of2", "fsynced")
        begin = time.monotonic()
        it.cut(1, 2)
        cluster.until("corosync is partitioned", lambda: cluster.ring(1) == [1] and cluster.ring(2) == [2])
        print(f"corosync split {time.monotonic() - begin:.1f} s after the cut; heartbeats seen by n1: {it.beats(1)}")
        assert it.trees(1, 2) == [_nodes(1, 2)] * 2, "no node should be removed"
        # The higher of two nodes cannot reach the lowest one, so its kernel resets it.
        with pytest.raises(GuestDied) as died:
            cluster.run(2, "while sleep 1; do :; done", seconds=600)
        print(f"n2 reset itself {time.monotonic() - begin:.1f} s after the cut", died.value, sep="\n")
        assert re.search(FENCING, str(died.value))
        assert it.read(1, "of2") == "fsynced"
        print(f"what n2 had locked was read {time.monotonic() - begin:.1f} s after the cut")
        print(*cluster.guests[1].messages("o2|ocfs2"), sep="\n")
        assert cluster.tree(1) == _nodes(1, 2)
        assert cluster.done(1, "node/n2") == ["mkdir node/n2"]
        it.umount(1)
        it.check()
