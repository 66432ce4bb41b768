"""The package takes two bare machines to a mounted volume, through a failed node, and back to bare.

n1 has Debian 12 and n2 Debian 13. The tests run in order. With -s they print the screens for the manual.
"""

import re
from contextlib import suppress

import pytest

from tests.real.vm.lab import bare
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.pair import both, run
from tests.support.manual import DOCS, blocks, follows, typed
from tests.support.recipes import steps
from tests.support.systemd_guests import POINT

pytestmark = pytest.mark.apart


@pytest.fixture(scope="module")
def machines():
    with bare.with_the_package("bookworm", "trixie") as made:
        yield made


def everywhere(machines, *lines):
    return both(machines.nodes, lambda node: machines.type(node, *lines).check())


def test_the_installation_guide_gives_a_mounted_volume(machines):
    n1, n2 = machines.nodes
    for lines in (typed("corosync"), typed("install"), ["corosync-quorumtool -s"], typed("fencing")):
        everywhere(machines, *lines)
    for node, block in ((n1, "validate"), (n1, "format"), (n2, "volume")):
        assert "manual mount" not in machines.type(node, *typed(block)).check()
    everywhere(machines, "ocfs2_ctl status --strict", "systemctl is-enabled san-login", "sync")
    screens = blocks(DOCS / "status.md")[0][1], run(n1, "ocfs2_ctl status")
    assert not follows(*(re.sub(r"\b[0-9A-F]{8}\b", "UUID", it).splitlines() for it in screens)), screens[1]


def test_the_other_node_goes_on_after_the_drill_and_the_failed_one_returns(machines):
    n1, n2 = machines.nodes
    drill = f"setsid {typed('drill')[0]} --yes-i-am-sure >/dev/console 2>&1 </dev/null &"
    before = len(n2.console)
    run(n2, drill)
    n1.until("sleep 1; journalctl -u ocfs2_controld | grep life_lost")
    machines.type(n1, "ocfs2_ctl status")
    with suppress(GuestDied):
        n2.run("sleep 500", 600)
        pytest.fail("n2 does not reset")
    n2.crash()
    print(n2.console[before:])
    n2.forget_console()  # OCFS2 may panic when it loses its disk
    run(n1, f"touch {POINT}/after; sync {POINT}")
    n1.until("sleep 1; ocfs2_ctl status")
    assert "n2" in machines.type(n1, "ocfs2_ctl status", "ocfs2_ctl history").check()
    n2.boot()
    n2.until(f"sleep 2; test -e {POINT}/after")
    assert "PASSED" in machines.type(n2, *typed("validate")).out


def test_the_standard_commands_work_and_such_a_mount_leaves_cleanly_at_a_shutdown(machines):
    n1, n2 = machines.nodes
    everywhere(
        machines, f"mount -o remount,noatime {POINT}", f"findmnt -O noatime {POINT}", f"systemctl reload {POINT}"
    )
    for mount in (f"mount {POINT}", "mount -a", "sed -i s/,barrier=1// /etc/fstab; mount -a"):  # as in earlier releases
        everywhere(machines, f"systemctl stop {POINT} ocfs2-cluster", mount, f"mountpoint {POINT}")
    losses = "journalctl --sync; journalctl -u ocfs2_controld | grep -c life_lost"
    before = run(n1, losses)
    n2.shut_down()
    assert run(n1, f"touch {POINT}/alone; sync {POINT}; {losses}") == before
    n2.boot()
    n2.until(f"sleep 2; test -e {POINT}/alone")


def test_the_recipe_removes_the_product_and_leaves_the_lun_writable(machines):
    n1, _ = machines.nodes
    everywhere(machines, ": >/etc/fstab")
    output = ""
    for step in steps("Removing the product"):
        if step.number == 3:
            assert "Write Exclusive" in run(n1, f"sg_persist -r {bare.LUN}"), "the package must not clear it"
            assert all(line.rpartition(" ")[0] in output for line in step.commands)
        if step.where == "every node":
            output = everywhere(machines, *step.commands)[0]
        else:
            output = machines.type(n1, *step.commands).check()
    assert re.search("there is NO reservation held", output)
    for node in machines.nodes:
        assert not run(node, "find /etc /usr /var/lib -xdev -name '*controld*' -o -name 'san-login*'")
    n1.shut_down(how="reboot")
    n1.boot()
    n1.until(f"sleep 2; test -b {bare.LUN} && systemctl is-active multi-user.target")
    assert not re.search(r"ocfs2|o2cb|\.mount", run(n1, "systemctl --failed"))
    everywhere(machines, f"dd if=/dev/zero of={bare.LUN} bs=4k count=1 oflag=direct")
