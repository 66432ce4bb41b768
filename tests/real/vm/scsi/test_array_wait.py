"""The settings with which I/O waits for the array, from the setup to the purge, on Debian 12 and 13."""

import pytest

from libo2cb.fence.scsi.iscsi_wait import WAIT_SECONDS
from tests.real.vm.lab import bare
from tests.real.vm.lab.pair import both, run
from tests.real.vm.scsi.lab import Storage, of_storage_page
from tests.real.vm.scsi.lio_setup import TARGET
from tests.support.manual import typed
from tests.support.systemd_guests import POINT
from tests.support.waiting import until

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
        assert "taken not to survive a crash" in machines.type(node, *typed(block)).check()
    setup = f"{typed('fencing')[0]} {second} --cache-survives"
    everywhere(machines, setup)
    for node in machines.nodes:
        node.until("sleep 2; ocfs2_ctl status --strict")
    for output in everywhere(machines, "ocfs2_ctl check"):
        assert "I/O to" not in output
        assert f"it is fenced after {stuck} s" in output
    assert all("Nothing needs to change" in output for output in everywhere(machines, setup))


def end_the_wait_and_turn_it_on_again(machines):
    (setup,) = typed("fencing")
    assert all("Nothing needs to change" in output for output in everywhere(machines, setup))
    both(machines.nodes, lambda node: run(node, of_storage_page("end-wait-iscsi")))
    expect(machines, TIMEOUTS, "120 30")
    everywhere(machines, "ocfs2_ctl fence test")
    for answer in ("--cache-is-volatile", "--cache-survives"):
        everywhere(machines, f"{setup} {answer}")
        expect(machines, TIMEOUTS, "900 150")


def purge(machines):
    everywhere(machines, ": >/etc/fstab", "systemctl stop ocfs2-unmount", "apt-get purge ocfs2-controld")


def test_one_path():
    second = Storage().device(1)
    with bare.with_the_package("bookworm", "trixie", luns=2) as machines:
        set_up_under_a_mount(machines, second, 165)
        expect(machines, TIMEOUTS, "900 150")
        end_the_wait_and_turn_it_on_again(machines)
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


def test_a_node_whose_login_at_boot_has_failed_still_logs_out_and_reboots():
    """n1 has an address that it cannot reach, and n2 boots before the array."""
    with bare.with_the_package("bookworm", "trixie") as machines:
        n1, n2 = machines.nodes
        everywhere(machines, *typed("corosync"))
        everywhere(machines, *typed("install"))
        everywhere(machines, f"{typed('fencing')[0]} --cache-survives")
        for node, block in ((n1, "format"), (n2, "volume")):
            machines.type(node, *typed(block)).check()
        run(n1, f"iscsiadm -m node -T {TARGET} -p 10.8.1.99 -o new")
        update = "iscsiadm -m node -o update -n node.startup -v automatic -n node.session.initial_login_retry_max -v 1"
        everywhere(machines, update)
        both(machines.nodes, lambda node: node.shut_down())
        machines.target.cut([n2.place])
        for node in machines.nodes:
            node.boot()
        for node in machines.nodes:
            node.until("sleep 2; journalctl -b -u open-iscsi | grep 'Could not log into all portals'")
        machines.target.repair([n2.place])
        for node in machines.nodes:
            node.until(f"sleep 2; mountpoint {POINT} && ocfs2_ctl status --strict")
        expect(machines, TIMEOUTS, "900 150")
        for node in machines.nodes:
            run(node, "systemctl --no-block reboot")
        until("both have shut down", lambda: not n1.lives and not n2.lives, WAIT_SECONDS / 3)
