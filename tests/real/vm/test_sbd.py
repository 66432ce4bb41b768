"""The setup of Debian's sbd, with softdog. tests/failures has the failures."""

import re
from contextlib import contextmanager

import pytest

from tests.real.fence.agents import PACKAGES
from tests.real.vm.lab import cache
from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.sbd import SYSTEMCTL
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import STABLE

pytestmark = pytest.mark.apart

DISK = "/dev/vdb"
SET_UP = "ours ocfs2_ctl fence setup sbd --yes --never-paused --watchdog-timeout 10"


@contextmanager
def set_up():
    packages = (*cache.lacking("sbd"), *PACKAGES)
    with stock(Rig(blank=1, kind="uml", suite=STABLE, packages=packages, fencing='kind = "manual"')) as cluster:
        cluster.each(lambda it: cluster.run(it, SYSTEMCTL).check(), cluster.on)
        volume = cluster.disks[0].device
        assert "holds data (ocfs2), and is not overwritten" in cluster.run(1, f"{SET_UP} {volume}").out
        cluster.run(1, f"echo x | dd of={DISK} bs=1k seek=900 conv=fsync").check()
        assert "holds data of an unknown kind" in cluster.run(1, f"{SET_UP} {DISK}").out
        cluster.run(1, f"dd if=/dev/zero of={DISK} bs=1M count=4 oflag=direct").check()
        assert " create" in cluster.run(1, f"{SET_UP} {DISK}").check()
        for output in cluster.each(lambda it: cluster.run(it, f"{SET_UP} {DISK}").check(), cluster.on):
            assert " create" not in output
        cluster.each(lambda it: cluster.stop(it, OCFS2, "USR1"), cluster.on)
        cluster.each(lambda it: cluster.start(it, OCFS2), cluster.on)
        yield cluster


def mounts_wait_for_sbd(cluster, number):
    cluster.run(number, "kill $(cat /run/sbd.pid)").check()
    cluster.until(
        "status shows the remedy", lambda: "sbd is not watching" in cluster.run(number, "ours ocfs2_ctl status").out
    )
    disk = cluster.disks[0]
    output = cluster.begin(number, f"sh -c 'mount -t ocfs2 {disk.device} {disk.point}; echo ended $?'", "mount")
    cluster.until(
        "the kernel has created the lockspace",
        lambda: cluster.run(number, f"test -d /sys/kernel/dlm/{disk.uuid}").code == 0,
    )
    assert "sbd is not watching" in cluster.run(number, "ours ocfs2_ctl status").out
    assert "ended" not in output.read_text()
    cluster.run(number, "systemctl start sbd").check()
    cluster.until("the mount ends", lambda: "ended" in output.read_text())
    assert "ended 0" in output.read_text()


def test_the_setup_spares_disks_with_data_and_mounts_wait_for_sbd():
    with set_up() as cluster:
        mounts_wait_for_sbd(cluster, 2)
        assert "msgwait 25 s" in cluster.run(1, "ours ocfs2_ctl fence test").check()
        assert "sbd" not in "".join(re.findall("(?m)^FAIL.*", cluster.run(1, "ours ocfs2_ctl check").out))

        # The file is right, but the process was started otherwise.
        cluster.run(1, "pid=$(cat /run/sbd.pid); kill $pid; while kill -0 $pid; do sleep 0.2; done").check()
        start = f"SBD_SYNC_RESOURCE_STARTUP=no sbd -d {DISK} -n n1 -P -T -p /run/sbd.pid watch >/dev/null 2>&1"
        cluster.run(1, start).check()
        assert "sbd runs with Pacemaker's integration" in cluster.run(1, "ours ocfs2_ctl check").out
        assert "cannot be restarted safely" in cluster.run(1, f"{SET_UP} {DISK}").out
