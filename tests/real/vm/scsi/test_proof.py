"""What a fence proves on LIO with two paths: gateways that disagree, a dead path, and a write that the target holds."""

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.stock import StockCluster
from tests.real.vm.scsi.lab import Storage, cluster_on

pytestmark = pytest.mark.apart

SPARE_SECTOR = 5
WRITE = f"dd if=/dev/urandom of={{}} seek={SPARE_SECTOR} count=1 oflag=direct status=none"


def ctl(cluster: StockCluster, number: int, words: str) -> tuple[int, str]:
    done = cluster.run(number, f"ours ocfs2_ctl {words}")
    return done.code, " ".join(done.out.split())


def refusal(cluster: StockCluster, why: str) -> bool:
    """Whether n1's fence of n2 fails for this reason."""
    code, output = ctl(cluster, 1, "fence now --yes-i-am-sure n2")
    return code != 0 and why in output


def path_to(cluster: StockCluster, number: int, portal: int) -> str:
    """The device file of a path. The guests log in to the portals in order."""
    return (
        "/dev/"
        + cluster.run(number, "ls -d /sys/class/iscsi_session/*/device/target*/*/block/*")
        .check()
        .split()[portal - 1]
        .rpartition("/")[2]
    )


def test_two_gateways_are_reported_and_prove_no_fence_even_after_one_is_lost() -> None:
    with cluster_on(Storage(paths=2, gateways=True), nodes=2) as cluster:
        for number in (1, 2):
            cluster.until("status reports it", lambda number=number: "disagree" in ctl(cluster, number, "status")[1])
        for words in ("status", "fence test", "check", f"fence setup scsi --yes {cluster.disks[0].device}"):
            code, output = ctl(cluster, 1, words)
            assert (code != 0, "disagree" in output) == (True, True), output
        assert refusal(cluster, "disagree")

        cluster.target.cut([1], 2)
        cluster.until("n1 has one path", lambda: "has not answered since" in ctl(cluster, 1, "status")[1])
        assert refusal(cluster, "has not answered since")
        cluster.run(2, WRITE.format(path_to(cluster, 2, 2))).check()
        assert not cluster.lines(1, OCFS2, "life_fenced")


def test_a_fence_passes_a_dead_path_and_does_not_count_while_the_target_holds_a_write() -> None:
    """The target is not recognised as LIO, so this is the way of an array whose abort is trusted."""
    with cluster_on(Storage(paths=2, unrecognised=True), nodes=2) as cluster:
        disk, target = cluster.disks[0], cluster.target

        def sector() -> bytes:
            with disk.image.open("rb") as image:
                image.seek(512 * SPARE_SECTOR)
                return image.read(512)

        cluster.mount_all()
        assert ctl(cluster, 1, "fence test")[0] == 0
        target.cut([1], 1)
        cluster.power_off(2)
        cluster.replayed(2)
        (answer,) = cluster.lines(1, OCFS2, "fence_answered")
        assert (answer["code"], "waiting" in answer["output"]) == (0, False)
        target.repair([1])
        cluster.until("both paths are back", lambda: cluster.run(1, "multipath -ll").out.count("active ready") == 2)

        cluster.power_on(2)
        cluster.mount(2).check()
        before = sector()
        target.hold(0)
        cluster.begin(2, WRITE.format(disk.device), "held")
        cluster.run(2, "until grep -q '[1-9]$' /sys/block/sd?/inflight; do sleep 0.1; done").check()
        cluster.power_off(2)
        cluster.until("n1 reads behind the abort", lambda: cluster.run(1, "pgrep -f '^dd .*iflag=direct'").code == 0)
        assert (len(cluster.lines(1, OCFS2, "fence_answered", code=0)), sector()) == (1, before)
        target.release(0)
        cluster.until("the fence counts", lambda: len(cluster.lines(1, OCFS2, "fence_answered", code=0)) == 2)
        at_the_fence = sector()
        cluster.replayed(2, 2)
        cluster.umount_all()
        assert sector() == at_the_fence
