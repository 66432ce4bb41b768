"""With cluster.detour, the loss of either switch costs no node and needs no operator. Every node writes throughout."""

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.stock import stock
from tests.real.vm.lab.two_switches import cut_first_link, longest_pause, rig
from tests.real.vm.lab.writers import Writers

pytestmark = pytest.mark.apart

TIMEOUTS = "stuck = 30"


def await_status(cluster, words, *, shown=True):
    def holds():
        done = cluster.run(1, "ours ocfs2_ctl status")
        return done.code == 0 and (words in done.out) == shown

    cluster.until(f"status is OK, {'with' if shown else 'without'} '{words}'", holds, 240)


@pytest.mark.parametrize("nodes", [2, 5])
def test_either_switch_can_fail(nodes):
    with stock(rig(nodes, slots=8, megabytes=512, timeouts=TIMEOUTS)) as cluster:
        everyone, last = cluster.on, cluster.on[-1]
        cluster.mount_all()
        writers = Writers(cluster)
        writers.begin()

        for number in everyone:
            cluster.lab.network.move([number], number, card=1)
        await_status(cluster, "does not work")
        writers.go_on()
        cluster.lab.network.move(everyone, 0, card=1)
        await_status(cluster, "detour", shown=False)

        cut_first_link(cluster, *everyone)
        print(f"{nodes} nodes lose the first switch: the writers pause for {longest_pause(writers, everyone):.1f} s")
        await_status(cluster, "takes a detour over link 1")
        writers.end()
        cluster.run(last, "umount /mnt/0 && mount -t ocfs2 /dev/vda /mnt/0").check()
        writers.begin()
        assert not cluster.fenced

        cluster.power_off(last)
        writers.go_on(*everyone[:-1])
        cluster.boot(last)
        cluster.enter(last)
        cluster.run(last, "mount -t ocfs2 /dev/vda /mnt/0").check()
        writers.begin(last)

        cluster.lab.network.move(everyone, 0)
        await_status(cluster, "detour", shown=False)
        writers.go_on()
        writers.end()
        assert writers.check(1)
        assert cluster.on == everyone
        assert not any(cluster.lines(number, OCFS2, "fence_stuck") for number in everyone)
        cluster.umount_all()
        cluster.fsck()
