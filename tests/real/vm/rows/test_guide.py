"""The rows of a newcomer's first hour: the guide's screens, its drill, two more fences, and the removal.

With -s they print the screens for the manual.
"""

import re

import pytest

from libo2cb.config.model import Timeouts
from tests.real.vm.health_scenarios import assert_whole_recovery
from tests.real.vm.lab.maintained import logged
from tests.real.vm.lab.pair import run
from tests.real.vm.lab.system import PATIENCE
from tests.support.manual import DOCS, blocks, follows, typed
from tests.support.recipes import steps
from tests.support.systemd_guests import O2CB, OCFS2, POINT

pytestmark = pytest.mark.apart
METRICS = "/var/lib/prometheus/node-exporter/ocfs2.prom"
TOKEN_SECONDS = 3


def test_the_guide_gives_what_the_manual_shows_and_its_setups_can_be_repeated(cluster):
    n1, _ = cluster.nodes
    screens = blocks(DOCS / "status.md")[0][1], run(n1, "ocfs2_ctl status").replace("POSIX 1", "-")
    assert not follows(*(re.sub(r"\b[0-9A-F]{8}\b", "UUID", it).splitlines() for it in screens)), screens[1]
    for node in cluster.nodes:
        assert "ocfs2_safe_writes works" in run(node, "ocfs2_ctl check")
        assert "/dev/disk/by-id/" in run(node, f"grep {POINT} /etc/fstab")
        run(node, "systemctl is-enabled san-login; systemctl is-active ocfs2-users.target")
    assert run(n1, "cd /dev/misc; stat -L -c %a dlm-control dlm-monitor dlm_plock").split() == ["666", "600", "600"]
    assert run(n1, "ls /sys/kernel/dlm").count("\n") == 1, "the lockspace of the formatting is gone"
    with cluster.unnoticed():
        assert "ocfs2_controld runs with these values" in run(n1, "ocfs2_ctl config")
        for block in ("fencing", "format", "volume"):
            assert "Nothing needs to change" in cluster.type(n1, *typed(block))
        cluster.type(n1, *typed("reload"))


def test_a_node_without_power_is_fenced_at_once_and_history_and_metrics_show_it(cluster):
    n1, n2 = cluster.nodes
    run(n1, f"mkdir -p $(dirname {METRICS}); systemctl enable --now ocfs2-metrics.timer")
    n1.until(f"sleep 2; grep -x 'ocfs2_quorate 1.0' {METRICS}")
    assert run(n1, f"stat -c %a {METRICS}") == "644\n", "node_exporter is not root"
    cluster.give_up(n2)
    cluster.switch_off(n2)
    cluster.await_writes()
    waited = logged(n1, "fence_begun")[-1] - logged(n1, "life_lost")[-1]
    assert waited < Timeouts().restart / 2, "the fence was held as for a restart"
    assert n1.run("ocfs2_ctl ok-to-stop", PATIENCE).code == 2
    n1.until(f"sleep 2; journalctl -qb -u {OCFS2} | grep journal_replayed")
    assert_whole_recovery(run(n1, "ocfs2_ctl history --json"), TOKEN_SECONDS)
    n1.until(f"sleep 2; grep -x 'ocfs2_fence_attempts_total 1.0' {METRICS}")
    run(n1, "systemctl disable --now ocfs2-metrics.timer")
    cluster.switch_on(n2)
    n1.until("sleep 2; ocfs2_ctl ok-to-stop n2")


def test_the_other_node_goes_on_after_the_drill_and_the_failed_one_returns(cluster):
    n1, n2 = cluster.nodes
    for node in cluster.nodes:
        cluster.give_up(node)
        run(node, "systemctl stop writer locker")
    [drill] = typed("drill")
    assert "use a new, empty volume" in n2.run(f"{drill} --yes-i-am-sure", PATIENCE).out
    run(n1, f"mkdir aside; mv {POINT}/* aside; mv aside/lost+found {POINT}")
    run(n2, f"setsid {drill} --yes-i-am-sure >/dev/console 2>&1 </dev/null &")
    cluster.await_reset(n2)
    n1.until("sleep 1; ocfs2_ctl status")
    assert "n2" in cluster.type(n1, "ocfs2_ctl status", "ocfs2_ctl history")
    cluster.boot(n2)
    n2.until(f"sleep 2; mountpoint {POINT}")
    assert "PASSED" in cluster.type(n2, *typed("validate"))
    run(n1, f"mv aside/* {POINT}; rmdir aside")
    cluster.start_writers(n1, n2)


def test_a_node_that_is_fenced_on_request_resets_and_returns_by_itself(cluster):
    n1, n2 = cluster.nodes
    cluster.give_up(n2)
    [fence] = typed("fence now")
    cluster.type(n1, f"{fence} --yes-i-am-sure")
    cluster.await_reset(n2)
    cluster.await_writes()
    cluster.switch_on(n2)


def test_the_standard_commands_work_and_such_a_mount_leaves_cleanly_at_a_shutdown(cluster):
    n1, n2 = cluster.nodes
    cluster.everywhere(f"mount -o remount,noatime {POINT}", f"findmnt -O noatime {POINT}", f"systemctl reload {POINT}")
    as_in_earlier_releases = "sed -i.before s/,barrier=1// /etc/fstab; mount -a; mv /etc/fstab.before /etc/fstab"
    for mount in (f"mount {POINT}", "mount -a", as_in_earlier_releases):
        with cluster.unmounting(n1, n2):
            cluster.everywhere(f"systemctl stop {POINT} ocfs2-cluster", mount)
    with cluster.unnoticed(n1):
        cluster.reboot(n2)


def remove_the_product(cluster):
    output = ""
    for step in steps("Removing the product"):
        if step.number == 1:
            cluster.everywhere(": >/etc/fstab")
        if step.number == 3:
            assert "Write Exclusive" in run(cluster.nodes[0], f"sg_persist -r {cluster.machines.lun}")
            assert all(line.rpartition(" ")[0] in output for line in step.commands)
        if step.where == "every node":
            output = cluster.everywhere(*step.commands)[0]
        else:
            output = cluster.type(cluster.nodes[0], *step.commands)
    assert "there is NO reservation held" in output


def test_the_recipe_removes_the_product_and_a_new_installation_beside_dlm_controld_finds_the_files(cluster):
    n1, n2 = cluster.nodes
    lun = cluster.machines.lun
    for node in cluster.nodes:
        cluster.give_up(node)
    remove_the_product(cluster)
    for node in cluster.nodes:
        ours = "-name '*controld*' -o -name 'san-login*' -o -name '*_safe_writes*' ! -path '*/build/builds/*'"
        assert not run(node, f"find /etc /usr /var/lib -xdev {ours}")
    n1.shut_down(how="reboot")
    cluster.boot(n1)
    n1.until(f"sleep 2; test -b {lun} && systemctl is-active multi-user.target")
    assert not re.search(r"ocfs2|o2cb|\.mount", run(n1, "systemctl --failed"))
    cluster.everywhere(f"dd if={lun} of={lun} bs=4k count=1 iflag=direct oflag=direct")

    cluster.everywhere(*typed("corosync"))
    cluster.type(n2, "apt-get install dlm-controld")
    _, output = cluster.everywhere(*typed("install"))
    assert re.search(r"dlm_controld.*nothing is started", output, re.DOTALL), output
    assert n2.run(f"systemctl is-active dlm {O2CB} {OCFS2}").out.split() == ["active", "inactive", "inactive"]
    cluster.type(n2, "systemctl stop dlm", *typed("enable"))  # it stays enabled, so the next boot has to skip it
    for block in ("fencing", "volume"):
        cluster.everywhere(*typed(block))
    cluster.start_writers(n1, n2)
    cluster.reboot(n2)
    assert n2.run("systemctl is-active dlm o2cb ocfs2").out.split() == ["inactive"] * 3
