"""The settings with which I/O waits for the array, from the setup to the purge, on Debian 12 and 13."""

import pytest

from tests.real.vm.lab import bare
from tests.real.vm.lab.pair import both, run
from tests.real.vm.scsi.lab import Storage, of_storage_page
from tests.support.manual import typed
from tests.support.systemd_guests import POINT

pytestmark = pytest.mark.apart
TIMEOUTS = "cat /sys/class/iscsi_session/*/recovery_tmo /sys/block/sd?/device/timeout | uniq"
QUEUES = "dmsetup table | grep -c queue_if_no_path; multipathd show maps raw format %Q | sort"


def everywhere(machines, *lines):
    return both(machines.nodes, lambda node: machines.type(node, *lines).check())


def expect(machines, command, words):
    for node in machines.nodes:
        node.until(f'sleep 1; echo $({command}) | tee /dev/stderr | grep -x -- "{words}"', 60)


def set_up_under_a_mount(machines, second, stuck):
    for block in ("corosync", "install"):
        everywhere(machines, *typed(block))
    for node, block in zip(machines.nodes, ("format", "volume"), strict=True):
        assert f"I/O to {POINT} fails" in machines.type(node, *typed(block)).check()
    setup = f"{typed('fencing')[0]} {second}"
    everywhere(machines, setup)
    for node in machines.nodes:
        node.until("sleep 2; ocfs2_ctl status --strict")
    for output in everywhere(machines, "ocfs2_ctl check"):
        assert "I/O to" not in output
        assert f"it is fenced after {stuck} s" in output
    assert all("Nothing needs to change" in output for output in everywhere(machines, setup))


def purge(machines):
    everywhere(machines, ": >/etc/fstab", "systemctl stop ocfs2-unmount", "apt-get purge ocfs2-controld")


def test_one_path():
    second = Storage().device(1)
    with bare.with_the_package("bookworm", "trixie", luns=2) as machines:
        set_up_under_a_mount(machines, second, 165)
        expect(machines, TIMEOUTS, "900 150")
        everywhere(machines, f"ocfs2_ctl fence drop --yes {second}")
        expect(machines, TIMEOUTS, "900 150")
        everywhere(machines, f"systemctl stop {POINT} san-login")
        for node in machines.nodes:
            node.until("iscsiadm -m node --logout")
            run(node, of_storage_page("iscsi"))
        expect(machines, TIMEOUTS, "900 150")
        for node in machines.nodes:
            node.shut_down(how="reboot")
            node.boot()
            node.until(f"sleep 2; mountpoint {POINT}")
        expect(machines, TIMEOUTS, "900 150")
        purge(machines)
        expect(machines, TIMEOUTS, "120 30")


def test_multipath():
    storage = Storage(paths=2, disguised=True)
    second = storage.device(1)
    with bare.with_the_package("bookworm", "trixie", storage=storage, luns=2) as machines:
        everywhere(machines, f"multipath -a $(realpath {Storage(disguised=True).device(1)})", "multipathd reconfigure")
        expect(machines, QUEUES, "0 - -")
        set_up_under_a_mount(machines, second, 60)
        expect(machines, QUEUES, "2 180 chk 180 chk")
        expect(machines, TIMEOUTS, "5 30")
        everywhere(machines, f"ocfs2_ctl fence drop --yes {second}")
        expect(machines, QUEUES, "1 - 180 chk")
        everywhere(machines, f"touch {POINT}/$(hostname)", f"sync {POINT}", "ocfs2_ctl check")
        purge(machines)
        expect(machines, QUEUES, "0 - -")
