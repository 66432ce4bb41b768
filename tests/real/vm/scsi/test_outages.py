"""What an outage of the array costs, for both answers on its write cache: who resets, and that no fsync has lied."""

import time

import pytest

from tests.real.vm.lab.site import site
from tests.real.vm.scsi.lab import Storage
from tests.support.late_storage import LateStorage, wait_for_paths
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
YES, NO = "--cache-survives", "--cache-is-volatile"
FILE, BLOCK = ("fileio", "buffered"), ()
"""LIO's backstores. The first really loses its cache in a crash, and answers no pings while its disk stalls."""
OUTAGES = {
    # The array, and for each outage: what happens, for how many seconds, and after which answers both nodes reset.
    "cuts": (FILE, [("cut", 18, ()), ("cut", 45, (NO,))]),
    "stall": (BLOCK, [("stall", 120, ())]),
    "stall_without_pings": (FILE, [("stall", 120, (NO,))]),
}
WRITER = """
    for ((i = 1; ; i++)); do
        printf '%-65536s' $i | dd of=/srv/vm/$HOSTNAME bs=64k iflag=fullblock conv=notrunc,fsync status=none || exit
        echo $i; sleep 0.5
    done
"""


class Writers:
    """Each node keeps overwriting its file with a higher number, and prints that once the fsync has succeeded."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._outputs = {}
        for node in cluster.on:
            cluster.run(node, f"cat >/run/writer <<'END'\n{WRITER}\nEND").check()
            self._outputs[node] = cluster.begin(node, "bash /run/writer", "writer")
        self._last = dict.fromkeys(cluster.on, 0)

    def acknowledged(self, node):
        if self._outputs[node].exists():
            self._last[node] = max([0, *map(int, filter(str.isdecimal, self._outputs[node].read_text().split()))])
        return self._last[node]

    def go_on(self):
        wanted = {node: self.acknowledged(node) + 2 for node in self._outputs}
        self._cluster.until("both write", lambda: all(self.acknowledged(it) >= wanted[it] for it in wanted))


def set_up(cluster, answer):
    disk = cluster.disks[0].device
    everywhere(cluster, f"udevadm settle; ocfs2_ctl fence setup scsi --yes {answer} {disk}")
    for node in cluster.on:
        typed(cluster, node, f"ocfs2_ctl setup volume --yes {'--format' * (node == 1)} {disk} /srv/vm")
    cluster.each(cluster.save, cluster.on)


def stall(cluster, seconds, _answer):
    cluster.target.hold(0)
    endure(cluster, time.monotonic() + seconds)
    cluster.target.release(0)


def cut(cluster, seconds, answer):
    """After a no, the array uses a long cut to crash, with a write in its cache that it has acknowledged."""
    crashes = answer == NO and seconds > 25
    if crashes:
        cluster.target.hold(0)
        unwritten = "awk '/^(Dirty|Writeback):/ { n += $2 } END { exit n < 64 }' /proc/meminfo"
        cluster.until("the array has a write", lambda: cluster.target.guest.run(unwritten).code == 0)
    cluster.target.cut([1, 2])
    end = time.monotonic() + seconds
    if crashes:
        cluster.target.restart()
    endure(cluster, end)
    cluster.target.repair([1, 2])


def endure(cluster, end):
    cluster.until("the outage has lasted", lambda: time.monotonic() >= end or not cluster.on)


@pytest.mark.parametrize(
    ("scene", "answer", "paths"),
    [
        *(("cuts", NO, 1), ("cuts", NO, 2), ("cuts", YES, 2)),  # the rows have a yes on one path
        *(("stall", NO, 1), ("stall", YES, 2)),
        *(("stall_without_pings", NO, 2), ("stall_without_pings", YES, 1)),
    ],
)
def test_who_resets_and_that_no_fsync_succeeds_for_lost_data(scene, answer, paths):
    backstore, outages = OUTAGES[scene]
    # The worse of multipath's defaults: it queues nothing for an unknown array, and tests LIO's paths by reads.
    storage = (Storage if paths == 1 else LateStorage)(paths=paths, disguised=scene == "cuts", backstore=backstore)
    with site(nodes=2, storage=storage) as cluster:
        cluster.check_kernel_log = lambda: None  # the kernel reports tasks that wait for two minutes
        if paths > 1:
            wait_for_paths(cluster, paths)
        set_up(cluster, answer)
        writers = Writers(cluster)
        for what, seconds, resets_after in outages:
            writers.go_on()
            cluster.each(lambda node: cluster.wait(node, "! grep -v running /sys/block/sd?/device/state"), cluster.on)
            began = time.monotonic()
            {"cut": cut, "stall": stall}[what](cluster, seconds, answer)
            print(
                f"A {what} of {seconds} s: after {time.monotonic() - began:.0f} s, these run: {cluster.on}", flush=True
            )
            assert cluster.on == ([] if answer in resets_after else [1, 2]), f"a {what} of {seconds} s"

        if cluster.on:
            writers.go_on()
        acknowledged = {node: writers.acknowledged(node) for node in (1, 2)}
        if not cluster.on:
            cluster.power_on(1, 2)
            cluster.wait(1, "mountpoint /srv/vm")
        for node, number in acknowledged.items():
            assert int(cluster.run(1, f"cat /srv/vm/n{node}").check()) >= number
        cluster.each(cluster.power_off, cluster.on)
