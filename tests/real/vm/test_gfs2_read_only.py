"""The last node that writes to a GFS2 volume fails, and the survivor only reads."""

import pytest

from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.rig import Rig
from tests.real.vm.lab.uml import FASTEST
from tests.support.stock_guests import despite_the_hold, typed

pytestmark = pytest.mark.apart
MOUNT = "mount -t gfs2 /dev/vda /mnt/0"


def the_writer_fails(cluster):
    typed(cluster, 2, "echo $$ | dd of=/mnt/0/file conv=fsync; echo kept >/mnt/0/last; sync /mnt/0/last")
    cluster.power_off(2)
    cluster.power_on(2)


def test_with_ro_status_names_the_way_out_and_a_spectator_needs_none(boot):
    cluster = boot(Rig(2, 0, 1, 100, suite=FASTEST, packages=("gfs2-utils",)))
    typed(cluster, 2, f"modprobe gfs2; {mkfs_gfs2('web', journals=2)} -K /dev/vda; {MOUNT}")
    typed(cluster, 1, f"modprobe gfs2; {MOUNT} -o ro")
    assert "mount it with spectator" in cluster.run(1, "ours ocfs2_ctl check").out
    the_writer_fails(cluster)
    for node in (1, 2):
        cluster.wait(node, "ours ocfs2_ctl status | grep replay_read_only")
        assert "reset n1, by power" in typed(cluster, node, "ours ocfs2_ctl status", fails=True)
    typed(cluster, 2, f"modprobe gfs2; {MOUNT}", fails=True)

    cluster.power_off(1)
    cluster.power_on(1)
    typed(cluster, 2, f"{despite_the_hold(MOUNT)}; grep kept /mnt/0/last")
    typed(cluster, 1, f"modprobe gfs2; {despite_the_hold(f'{MOUNT} -o spectator')}")
    assert "spectator" not in cluster.run(1, "ours ocfs2_ctl check").out
    the_writer_fails(cluster)
    typed(cluster, 2, f"modprobe gfs2; {despite_the_hold(MOUNT)}")
    typed(cluster, 1, "grep kept /mnt/0/last")
