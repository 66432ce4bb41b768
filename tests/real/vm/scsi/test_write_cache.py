"""A crash of an array with and without a volatile write cache, the resets while it is away, and ending the wait."""

import time
from dataclasses import dataclass

import pytest

from tests.real.vm.lab.site import site
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.scsi.lab import Storage, of_storage_page
from tests.support.late_storage import LateStorage, wait_for_paths
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
WRITE = "yes {} | dd of=/srv/vm/file bs=1M count=1 iflag=fullblock conv=notrunc,fsync"
QUEUES = "multipathd show maps raw format %Q"


@dataclass(frozen=True)
class WithoutPings(Storage):
    """As open-iscsi advises for a root disk."""

    def connect(self, target, number, luns):
        settings = "printf 'node.conn[0].timeo.noop_out_%s = 0\\n' interval timeout"
        edit = f"mkdir -p /etc/iscsi; {settings} >/etc/iscsi/iscsid.conf"
        return f"{edit}\n{super().connect(target, number, luns)}"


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


def test_without_pings_the_setup_refuses_and_the_check_fails_but_a_crash_still_resets():
    """The node has never been asked about the cache."""
    with site(nodes=1, storage=WithoutPings(backstore=("fileio", "buffered"))) as cluster:
        cluster.check_kernel_log = lambda: None
        disk = cluster.disks[0].device
        for setup in (f"fence setup scsi --yes {disk}", f"setup volume --yes --format {disk} /srv/vm"):
            assert "noop_out_interval is 0" in typed(cluster, 1, f"ocfs2_ctl {setup} --cache-is-volatile", fails=True)
            typed(cluster, 1, f"ocfs2_ctl {setup} --cache-survives")
        typed(cluster, 1, f"sed -i /^cache_survives/d /etc/ocfs2/controld.toml; {WRITE.format('old')}")
        assert "noop_out_interval is 0" in typed(cluster, 1, "ocfs2_ctl check", fails=True)
        endure(cluster, 8)  # the daemon reads the file anew
        acknowledged = crash_under_a_write(cluster)
        endure(cluster, 35)
        cluster.target.repair([1])
        cluster.until("the node resets", lambda: not cluster.on or acknowledged.exists())
        assert not acknowledged.exists()


def test_a_raw_logical_volume_resets_its_node_only_while_it_is_open():
    with site(nodes=2) as cluster:
        disk = cluster.disks[0].device
        everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes {disk}; systemctl start lvmlocks")
        typed(cluster, 1, f"vgcreate --shared my-vg {disk}; lvcreate -y -L 8M -n one my-vg")
        typed(cluster, 2, "vgchange --lock-start my-vg; lvcreate -y -L 8M -n two my-vg")
        cluster.begin(1, "bash -c 'sleep infinity 3<>/dev/my-vg/one'", "guest")
        endure(cluster, 8)  # the daemon looks for open volumes
        cluster.target.cut([1, 2])
        cluster.until("n1 resets", lambda: cluster.on != [1, 2])
        endure(cluster, 15)
        assert cluster.on == [2]
        cluster.power_off(2)


def test_an_array_without_a_cache_is_waited_for_and_loses_nothing():
    with site(nodes=2, storage=LateStorage(paths=2, disguised=True, backstore=("fileio",))) as cluster:
        assert "write cache" not in set_up(cluster) + typed(cluster, 1, "ocfs2_ctl check")
        acknowledged = crash_under_a_write(cluster)
        cluster.wait(1, f"{QUEUES} | grep sec")  # it has no path, and counts down
        cluster.target.repair(cluster.on)
        cluster.until("the fsync succeeds", acknowledged.exists)
        assert typed(cluster, 2, "uniq /srv/vm/file") == "new\n"


def endure(cluster, seconds):
    on, end = set(cluster.on), time.monotonic() + seconds
    cluster.until("the fault has lasted", lambda: set(cluster.on) != on or time.monotonic() >= end)
    assert set(cluster.on) == on


def test_busy_nodes_reset_only_when_none_has_a_path_and_switch_nobody_off():
    """The fence device is a power switch, and the cache is said not to survive."""
    fencing = f"{Rig().fencing}\ncache_survives = false"
    with stock(Rig(storage=Storage(paths=2), fencing=fencing)) as cluster:
        cluster.mount_all()
        for node in cluster.on:
            write = f"dd if=/dev/zero of=/mnt/0/n{node} bs=64k count=4 conv=notrunc,fsync status=none"
            cluster.begin(node, f"bash -c 'while {write}; do echo >>/out/written; sleep 0.2; done'", "writer")

        def writes_go_on():
            files = [guest.out / "written" for guest in cluster.guests.values()]
            wanted = {file: (file.stat().st_size if file.exists() else 0) + 3 for file in files}
            cluster.until("both write", lambda: all(it.exists() and it.stat().st_size > wanted[it] for it in files))

        for nodes, paths, seconds in (([1, 2], [1], 30), ([1, 2], [], 15), ([2], [], 40)):
            writes_go_on()
            cluster.target.cut(nodes, *paths)
            endure(cluster, seconds)
            cluster.target.repair(nodes)
            cluster.each(lambda it: cluster.wait(it, "! grep -v running /sys/block/sd?/device/state"), cluster.on)
        writes_go_on()

        began, ended = time.monotonic(), {}
        cluster.target.cut([1])
        endure(cluster, 9)
        cluster.target.cut([2])
        cluster.wait(1, "ours ocfs2_ctl status | grep 'this node resets itself in'")

        def both_have_reset():
            for node in {1, 2}.difference(cluster.on):
                ended.setdefault(node, round(time.monotonic() - began))
            return not cluster.on

        cluster.until("both reset", both_have_reset)
        print(f"Seconds from the first cut to each reset: {ended}")
        assert cluster.fenced == []


def test_a_fenced_node_resets_before_the_array_can_forget_its_keys():
    with site(nodes=2, storage=Storage(backstore=("fileio",))) as cluster:
        cluster.target.guest.run("rm -r /out/target/pr").check()
        disk = cluster.disks[0].device
        everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes {disk}")
        for node in cluster.on:
            cluster.run(node, f"ocfs2_ctl setup volume --yes --format {disk} /srv/vm")
            cluster.run(node, "mountpoint /srv/vm").check()
        cluster.target.cut([1, 2])
        endure(cluster, 40)
        cluster.target.repair([1])
        cluster.wait(1, "grep running /sys/block/sda/device/state")
        cluster.cut([1], [2])
        cluster.until("n2 resets", lambda: 2 not in cluster.on)
        cluster.replayed(2)
        typed(cluster, 1, WRITE.format("new"))


def test_the_wait_is_ended_without_losing_the_fence_and_brought_back():
    with site(nodes=1, storage=LateStorage(paths=2, disguised=True)) as cluster:
        set_up(cluster)
        setup = f"ocfs2_ctl fence setup scsi --yes {cluster.disks[0].device}"
        typed(cluster, 1, f"{setup} --cache-survives")
        cluster.wait(1, f"{QUEUES} | grep -x '180 chk'")
        assert "Nothing needs to change" in typed(cluster, 1, setup)
        typed(cluster, 1, of_storage_page("end-wait-multipath"))
        cluster.wait(1, "! dmsetup table | grep queue_if_no_path")
        typed(cluster, 1, f"ocfs2_ctl fence test; {WRITE.format('new')}")
        typed(cluster, 1, setup)  # the node remembers that the cache survives
        cluster.wait(1, f"{QUEUES} | grep -x '180 chk'")
