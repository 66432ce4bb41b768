"""A fault of the kernel, with either daemon: GFS2 goes on without replaying the journal of a failed node.

In each recovery the DLM sets the slots of all members to -1 until it has agreed on them again (dlm_recover_members_wait
in fs/dlm/recover.c). If a member fails just then, GFS2 is told slot -1 for it, which is no journal. A real failure has
to hit a moment of another node's mount; here a missing connection makes that moment last.
"""

import pytest

from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST, STABLE

pytestmark = pytest.mark.apart

MOUNT = "mount -t gfs2 /dev/vda /mnt/0"
DLM_RS_NODES = 1


def lose_a_file(cluster):
    cluster.run(2, f"mkfs.gfs2 -O -q -K -p lock_dlm -t {NAME}:web -j 3 -J 8 -r 32 /dev/vda").check()
    for number in (1, 2, 3):
        cluster.run(number, MOUNT).check()
    cluster.umount(1).check()  # it gets its own journal back; if it got that of n2, it would replay it
    cluster.run(2, "mkdir /mnt/0/d; sync; date | dd of=/mnt/0/d/file conv=fsync").check()
    for number, other in ((1, 2), (2, 1)):
        port = "$(cat /sys/kernel/config/dlm/cluster/tcp_port)"
        cluster.run(number, f"ip rule add blackhole ipproto tcp dport {port} to 10.9.0.{other}").check()
    mount = cluster.begin(1, f"sh -c '{MOUNT}; echo ended $?'", "mount")
    status = "$(cat /sys/kernel/dlm/web/recover_status)"
    cluster.run(3, f"until [ {status} = {DLM_RS_NODES} ]; do sleep 0.5; done").check()

    cluster.power_off(2)
    cluster.until("n1 has mounted", lambda: "ended 0" in mount.read_text())
    assert cluster.guests[3].messages("recover_slot jid -2")
    assert not any(cluster.guests[number].messages("Replaying journal") for number in (1, 3))
    assert cluster.run(3, "ls /mnt/0/d").check() == ""


@pytest.mark.parametrize("suite", ["", STABLE, FASTEST])
@pytest.mark.parametrize("control", ["ours", "dlm_controld"])
def test_a_failure_while_the_dlm_assigns_slots_loses_a_journal(control, suite):
    rig = Rig(nodes=3, volumes=0, blank=1, kind="uml", suite=suite, control=control, packages=("gfs2-utils",))
    with stock(rig) as cluster:
        lose_a_file(cluster)
