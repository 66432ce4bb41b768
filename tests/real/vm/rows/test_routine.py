"""The rows of an administrator's routine: restarts, updates, reboots, a full disk, and shared LVM."""

import json

import pytest

from tests.package import chroot
from tests.real.vm.lab.maintained import SUITES
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.system import PATIENCE
from tests.support.manual import typed
from tests.support.systemd_guests import MOUNT, O2CB, OCFS2, POINT, in_order, pid, ready, stays_mounted

pytestmark = pytest.mark.apart
CONFIG = "/etc/ocfs2/controld.toml"
COROSYNC_CONF = "/etc/corosync/corosync.conf"
QDEVICE = "device {\n model: net\n votes: 1\n net {\n algorithm: ffsplit\n host: 10.0.0.1\n tls: off\n }\n }"
QNETD = """[Unit]
# It stands for a third machine, so it outlasts this one's corosync.
Before=corosync.service
[Service]
ExecStart=
ExecStart=/usr/bin/corosync-qnetd -f -s off
"""
WEB = "/srv/web"


def replace(cluster, node, command, *units):
    """Run a command, and wait until it has given each of these services a new process."""
    before = {unit: ready(node, unit=unit) for unit in units}
    cluster.type(node, command)
    for unit, old in before.items():
        # Seldom: each question takes the guest's only processor from the daemon.
        node.until(f"sleep 3; [ ! -d /proc/{old} ] && systemctl is-active {unit}")


def assert_lockspaces_run(node):
    assert "/dev/dlm-monitor" in node.run("ls -l /proc/1/fd").out
    assert "dlm user daemon left" not in run(node, "dmesg"), "the kernel has stopped its lockspaces"


@pytest.mark.parametrize(
    ("command", "where"),
    [
        ("systemctl restart corosync", "n1"),
        ("apt-get install --reinstall corosync", "n2"),
        ("systemctl restart corosync", "n1 n2"),
        ("apt-get install --reinstall corosync", "n1 n2"),
        ("systemctl kill -s KILL corosync", "n1 n2"),
    ],
)
def test_corosync_restarts_under_writers(cluster, command, where):
    nodes = [node for node in cluster.nodes if node.name in where]
    for node in nodes:
        assert json.loads(run(node, "ocfs2_ctl status --json"))["ocfs2"]["survives_corosync_restart"]
    with cluster.undisturbed():
        both(nodes, lambda node: replace(cluster, node, command, "corosync"))


def test_a_restart_of_corosync_unmounts_where_the_fence_would_not_be_held(cluster):
    n1, n2 = cluster.nodes
    run(n2, f"cp -p {CONFIG} /root; sed -i '/^.timeouts]/a restart = 0' {CONFIG}; systemctl restart {OCFS2}")
    with cluster.undisturbed(n1), cluster.unmounting(n2):
        run(n2, f"cp -p /root/controld.toml {CONFIG}; systemctl restart corosync")


def test_a_stop_of_corosync_unmounts_first_and_also_what_was_mounted_by_hand(cluster):
    for node, other in (cluster.nodes, cluster.nodes[::-1]):
        with cluster.unnoticed(other), cluster.unmounting(node):
            run(node, f"mount --mkdir {cluster.machines.lun} '/srv/by hand'; systemctl stop corosync")
            assert not node.run("findmnt -t ocfs2; ls /sys/kernel/dlm; pidof corosync").out
            cluster.await_writes()
            run(node, f"systemctl start {POINT}")


def test_a_node_whose_corosync_hangs_is_fenced_and_resets(cluster):
    node = cluster.nodes[0]
    cluster.give_up(node)
    run(node, "systemctl kill -s STOP corosync")
    cluster.await_reset(node)
    cluster.await_writes()
    cluster.switch_on(node)


def test_the_daemons_are_killed_restarted_and_replaced(cluster):
    n1, n2 = cluster.nodes
    with cluster.unnoticed():
        for node, command, units in (
            (n1, f"systemctl restart {OCFS2}", [OCFS2]),
            (n2, f"systemctl kill -s KILL {OCFS2}", [OCFS2]),
            (n1, f"systemctl kill -s KILL {O2CB}", [O2CB]),
            (n2, f"systemctl restart {O2CB}", [O2CB]),
            (n1, "ocfs2_ctl replace", [O2CB, OCFS2]),
        ):
            replace(cluster, node, command, *units)
            cluster.await_writes()
            assert_lockspaces_run(node)


def test_a_daemon_is_not_stopped_under_a_mount_even_while_it_starts(cluster):
    node = cluster.nodes[0]
    with cluster.unnoticed():
        first = ready(node, unit=OCFS2)
        run(node, f"kill -9 {first}")
        # It has no handler for the signal yet, so the stop kills it, and it must be restarted.
        pid(node, first, unit=OCFS2)
        for _ in range(2):
            stop = node.run(f"systemctl stop {OCFS2}", PATIENCE)
            assert (stop.code, stop.out) == (1, f"Job for {OCFS2} canceled.\n")
            ready(node, first, unit=OCFS2)
    assert "vm; unmount first" in run(node, f"journalctl -b -u {OCFS2}")
    assert_lockspaces_run(node)


def test_the_package_is_updated_but_not_removed(cluster):
    n1, n2 = cluster.nodes
    (n2.out / "next.deb").write_bytes(chroot.next_version(chroot.built(SUITES[1])))
    with cluster.unnoticed():
        replace(cluster, n2, "apt-get install /out/next.deb", O2CB, OCFS2)
        assert_lockspaces_run(n2)
        refused = cluster.machines.type(n1, "apt-get remove ocfs2-controld")
        assert refused.code != 0
        assert f"is mounted on {POINT}" in refused.out
        assert run(n1, "dpkg-query -W -f '${db:Status-Status}' ocfs2-controld") == "installed"


def test_dlm_tool_does_no_harm(cluster):
    node = cluster.nodes[0]
    with cluster.unnoticed():
        assert run(node, "ls /sys/kernel/dlm").strip() in cluster.type(node, *typed("dlm_tool"))
        assert node.run("systemctl is-active dlm").out == "inactive\n"
        assert run(node, "udevadm trigger --settle -s misc; stat -c %a /dev/dlm-monitor") == "600\n"


def test_a_full_system_disk_unmounts_nothing(cluster):
    n1, n2 = cluster.nodes
    with stays_mounted(n1), cluster.unnoticed(n2):
        n1.run("fallocate -l 4G /var/log/full; cat /dev/zero >/var/log/fuller; journalctl --rotate")
        run(n1, f"df /var/log | grep -q 100%; systemctl restart {O2CB}; systemctl restart {OCFS2}")
        cluster.await_writes()
        run(n1, "rm /var/log/full*; systemctl restart systemd-journald")


def test_both_go_down_in_order_and_the_first_one_back_waits_for_the_other(cluster):
    n1, n2 = cluster.nodes
    order = ("writer", MOUNT, OCFS2, O2CB, "corosync.service")
    with cluster.unnoticed(n2):
        in_order(cluster.shut_down(n1, "reboot"), *order)
    in_order(cluster.shut_down(n2), *order)
    cluster.boot(n1)
    n1.until("sleep 2; systemctl is-active multi-user.target")
    n1.until("sleep 2; journalctl -b -u ocfs2-cluster | grep quorum")
    assert n1.run(f"test -e /run/nologin || findmnt {POINT}").code == 1
    assert run(n1, f"systemctl show -P SubState {MOUNT}") == "dead\n", "its time-out should not be running yet"
    run(n1, "systemctl restart corosync")  # as an operator would, who looks for the cause
    cluster.switch_on(n2)
    cluster.start_writers(n1)
    for node in cluster.nodes:
        assert "ordering cycle" not in node.console


def test_a_quorum_device_is_added_under_writers_and_stops_only_after_the_last_unmount(cluster):
    """test_quorum_device.py follows the recipe, with a third machine."""
    n1, n2 = cluster.nodes
    conf = run(n1, f"cat {COROSYNC_CONF}").replace("two_node: 1", QDEVICE)
    with cluster.undisturbed():
        (n1.out / "qnetd.conf").write_text(QNETD)
        run(n1, "install -D -m 644 /out/qnetd.conf /etc/systemd/system/corosync-qnetd.service.d/lab.conf")
        cluster.type(n1, "apt-get install corosync-qnetd")
        cluster.everywhere("apt-get install corosync-qdevice")
        both(cluster.nodes, lambda node: run(node, f"echo '{conf}' >{COROSYNC_CONF}"))
        cluster.everywhere("systemctl restart corosync", "systemctl restart corosync-qdevice")
        for node in cluster.nodes:
            node.until("sleep 1; corosync-quorumtool -s | grep 'Total votes: *3'")
    with cluster.unmounting(n1, n2):
        run(n2, "systemctl stop corosync")
        run(n1, "journalctl -qn0 --cursor-file /run/stop; systemctl stop corosync; test -z $(ls /sys/kernel/dlm)")
        output = run(n1, "journalctl --sync; journalctl -q -o cat --cursor-file /run/stop _PID=1")
        in_order(output, MOUNT, "ocfs2-unmount", "corosync-qdevice", "corosync.service")
        cluster.everywhere("apt-get purge corosync-qdevice corosync-qnetd", "cp corosync.conf /etc/corosync")
        cluster.everywhere(f"systemctl start {POINT}")


def set_up_gfs2_on_lvm(cluster):
    n1, n2 = cluster.nodes
    cluster.everywhere(
        "sed -i 's/# use_lvmlockd = 0/use_lvmlockd = 1/' /etc/lvm/lvm.conf", "systemctl restart lvmlockd"
    )
    assert "do not cover" in cluster.machines.type(n1, f"ocfs2_ctl setup volume --format {cluster.spare_lun} {WEB}").out
    cluster.everywhere(f"ocfs2_ctl fence setup scsi {cluster.spare_lun}")
    both(cluster.nodes, lambda node: node.until("sleep 2; ocfs2_ctl status --strict"))
    run(n1, f"vgcreate --shared my-vg {cluster.spare_lun}; lvcreate -y -an -L 88M -n web my-vg")
    cluster.everywhere("vgchange --lock-start my-vg")
    cluster.type(n1, f"ocfs2_ctl setup volume --format --type gfs2 /dev/my-vg/web {WEB}", f"echo 1 >{WEB}/file")
    cluster.type(n2, f"ocfs2_ctl setup volume /dev/my-vg/web {WEB}", f"grep -x 1 {WEB}/file")


def test_gfs2_on_shared_lvm_outlasts_lvmlockd_and_returns_after_a_reboot_with_a_late_disk(cluster):
    """It comes last, because it leaves a second volume."""
    n1, n2 = cluster.nodes
    set_up_gfs2_on_lvm(cluster)
    since = "systemctl show -P ActiveEnterTimestampMonotonic srv-web.mount"
    for node in cluster.nodes:
        before = run(node, since)
        replace(cluster, node, "systemctl kill -s KILL lvmlockd", "lvmlockd")
        node.until(f"vgchange --addtag {node.name} my-vg", 120)
        cluster.type(node, "apt-get install --reinstall lvm2-lockd")
        for unit in ("lvmlockd", "lvmlocks", WEB):
            run(node, f"systemctl is-active {unit}")
        assert "LK LV sh" in run(node, f"vgchange --deltag {node.name} my-vg; lvmlockctl --info")
        assert run(node, since) == before

    # To LVM on n2 the disk comes late, and by then n1 has one of its volumes for itself.
    with cluster.unnoticed(n1):
        output = cluster.shut_down(n2, "reboot")
        in_order(output, "srv-web.mount", "ocfs2-lvm", "lvmlocks", "lvmlockd", OCFS2, "corosync.service")
    run(n1, "lvcreate -y -L 4M -n mine my-vg")
    cluster.boot(n2, {"/etc/lvm/lvmlocal.conf": 'devices { global_filter = [ "r|.*|" ] }\n'})
    n2.until("sleep 2; journalctl -b -u 'ocfs2-lvm@*' | grep 'waiting for volume group'")
    run(n2, "sed -i /global_filter/d /etc/lvm/lvmlocal.conf")
    n2.until("sleep 2; journalctl -b -u 'ocfs2-lvm@*' | grep 'my-vg/mine stays inactive'")
    n2.until(f"sleep 2; grep -x 1 {WEB}/file")
    assert "gfs2_safe_writes works" in n2.run("ocfs2_ctl check", PATIENCE).out
    cluster.start_writers(n2)
