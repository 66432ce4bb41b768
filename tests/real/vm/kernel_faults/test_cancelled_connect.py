"""A fault of the kernel: a node never sends to a peer again after it has cancelled a connect.

The DLM repeats a refused connect every second. If the node leaves its last lockspace meanwhile, the send worker is
cancelled, but close_connection() leaves CF_SEND_PENDING set, because there is no socket. So the worker is never queued
again, until the peer's entry in configfs is removed. o2cb_controld does that after the last lockspace.
"""

import re
from contextlib import suppress

import pytest

from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST
from tests.support.waiting import NotWithinError

pytestmark = pytest.mark.apart


def cancel_a_connect(cluster):
    """n1's tunefs.ocfs2 is refused and leaves the lockspace before n2, which is slow, has started it with n1."""
    daemon = "ocfs2_controld" if cluster.rig.control == "ours" else "dlm_controld"
    control = f"/sys/kernel/dlm/{cluster.disks[0].uuid}/control"
    cluster.mount_all()
    cluster.umount(1).check()
    slow = f"strace -f -P {control} -e trace=write -e inject=write:delay_enter=2s -p $(pgrep -ox {daemon})"
    output = cluster.begin(2, f'sh -c "{slow} 2>&1"', "strace")
    cluster.until("strace has attached", lambda: output.exists() and "attached" in output.read_text())

    def provoke():
        """n2 does not connect if it learns of the leave before it has added n1."""
        assert cluster.run(1, "tunefs.ocfs2 -L other /dev/vda").code
        assert cluster.guests[1].messages("config mismatch")
        with suppress(NotWithinError):
            return cluster.until("n2 connects", lambda: cluster.guests[2].messages("connect to node 1 try 2"), 20)

    cluster.until("n2 repeats its connect", provoke)
    cluster.run(2, "pkill -x strace").check()
    cluster.umount(2).check()


def segments(cluster, direction):
    """How many TCP segments with data n2's DLM has received or sent."""
    sockets = cluster.run(2, "ss -Htin state established dst 10.9.0.1").check()
    return sum(map(int, re.findall(rf"data_segs_{direction}:(\d+)", sockets)))


def test_with_dlm_controld_the_next_mount_beside_that_peer_hangs():
    with stock(Rig(nodes=2, volumes=1, kind="uml", suite=FASTEST, control="dlm_controld")) as cluster:
        cancel_a_connect(cluster)
        cluster.mount(1).check()
        mount = cluster.begin(2, "sh -c 'mount -t ocfs2 /dev/vda /mnt/0; echo ended'", "mount")
        cluster.until("n1 has asked for n2's status three times", lambda: segments(cluster, "in") >= 3)
        assert segments(cluster, "out") == 0
        assert "ended" not in mount.read_text()
        for number in (2, 1):
            cluster.power_off(number)


def test_with_our_daemons_it_works():
    with stock(Rig(nodes=2, volumes=1, kind="uml", suite=FASTEST)) as cluster:
        cancel_a_connect(cluster)
        cluster.wait(2, "grep node_removed /out/o2cb_controld.jsonl")
        cluster.mount(1).check()
        cluster.mount(2).check()
        cluster.run(2, "touch /mnt/0/file").check()
