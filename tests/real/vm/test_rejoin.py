"""A returning node must not interrupt the recovery that removes it: the kernel could drop its first requests."""

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST

pytestmark = [pytest.mark.slow, pytest.mark.long]

RULE = "blackhole ipproto tcp dport $(cat /sys/kernel/config/dlm/cluster/tcp_port) to 10.9.0.3"
REPLIES = RULE.replace("dport", "sport")


def test_a_node_mounts_again_while_the_kernels_still_remove_it():
    with stock(Rig(nodes=3, volumes=1, kind="uml", suite=FASTEST)) as cluster:

        def joins():
            return sum(line["event"] == "join_begun" for line in cluster.lines(2, OCFS2))

        disk = cluster.disks[0]
        for number in (1, 2, 3):
            cluster.mount(number).check()
        before = joins()
        cluster.run(2, f"ip rule add {RULE}; ip rule add {REPLIES}").check()
        cluster.umount(1).check()
        mount = cluster.begin(1, f"sh -c 'mount -t ocfs2 {disk.device} {disk.point}; echo ended $?'", "mount")
        cluster.until("n1 asks to join", lambda: joins() > before)
        cluster.run(2, f"ip rule del {RULE}; ip rule del {REPLIES}").check()
        cluster.until("n1 has mounted", lambda: "ended 0" in mount.read_text())
        for number in (2, 3):
            assert cluster.guests[number].messages("remove member 1")
            assert not cluster.guests[number].messages("prev removed member")
