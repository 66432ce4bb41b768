"""A fault of Linux 6.1: GFS2 can withdraw when it is thawed while programs are waiting to write.

gfs2_thaw_super lets the writers go before it notes the end of the freeze. Neither a cluster nor our module takes part.
With two processors a writer wins that race once in some hundred thaws. Here it preempts the thaw, and wins at once.
"""

import pytest

from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock

pytestmark = pytest.mark.apart

FREEZES = """set -e; modprobe gfs2; mkfs.gfs2 -O -q -K -p lock_nolock -J 8 /dev/vda; mount -t gfs2 /dev/vda /mnt/0
    for number in 1 2 3 4 5 6; do (while echo line >>/mnt/0/$number; do sleep 0.01; done) &>/dev/null & done
    for _ in $(seq 60); do
        timeout 10 fsfreeze -f /mnt/0; sleep 0.1; timeout 10 chrt --idle 0 fsfreeze -u /mnt/0; sleep 0.1
        if dmesg | grep 'while frozen'; then break; fi
    done"""


def test_a_thaw_can_make_a_volume_withdraw():
    rig = emulated(
        "the race needs a kernel that preempts",
        nodes=1,
        volumes=0,
        blank=1,
        control="nobody",
        kernel_options="preempt=full",
        packages=("gfs2-utils",),
    )
    with stock(rig) as cluster:
        cluster.run(1, FREEZES)
        messages = cluster.run(1, "dmesg").out
        cluster.power_off_unchecked(1)
    assert "adding buf while frozen" in messages, "the kernel may have been repaired"
