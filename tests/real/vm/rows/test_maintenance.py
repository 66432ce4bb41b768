"""The slow rows: outages of the array and its switch, a shutdown that cannot unmount, and the mails about such events.

No healthy node resets, no synced file is lost, and no operator is needed. scsi/test_array_wait.py has the wait itself.
"""

import re

import pytest

from libo2cb.fence.scsi.iscsi_wait import WAIT_SECONDS
from libo2cb.files import read_or_empty
from libo2cb.status.mail import TROUBLE_SECONDS
from tests.real.vm.lab.maintained import logged
from tests.real.vm.lab.pair import run
from tests.real.vm.lab.system import PATIENCE
from tests.support.recipes import steps
from tests.support.systemd_guests import OCFS2, POINT, ready

pytestmark = pytest.mark.apart
TWO_NODES = pytest.mark.parametrize("cluster", [{"is_nas": True}], ids=["2 nodes"], indirect=True)
THREE_NODES = pytest.mark.parametrize(
    "cluster", [{"nodes": 3, "paths": 2, "is_nas": True}], ids=["3 nodes, 2 paths"], indirect=True
)
SENDMAIL = """printf '#!/bin/sh\\ncat >>/out/mails\\n' >/usr/sbin/sendmail; chmod +x /usr/sbin/sendmail
    : >/out/mails; sync"""
TIMER_STATE = "systemctl is-active ocfs2-mail.timer"
FILL = f"fallocate -l $(df --output=size,avail {POINT} | awk 'END {{ print int($2 - $1 * 0.11) }}')K {POINT}/filler"


def subjects(node):
    """Those of the node's present boot."""
    mails = read_or_empty(node.out / "mails")
    return sorted(re.findall(r"(?m)^Subject: OCFS2 on \w+: (.*)", re.sub(r"\n +(?=\S)", " ", mails)))


@TWO_NODES
def test_root_is_mailed_once_of_each_event_and_never_of_a_reboot_or_an_update(cluster):
    first, second = cluster.nodes
    for node in cluster.nodes:
        run(node, SENDMAIL)
    run(second, "systemctl mask --now ocfs2-mail.timer; sync")
    run(first, "cp -p /etc/ocfs2/controld.toml /root; echo mistake >>/etc/ocfs2/controld.toml")
    cluster.give_up(second)
    cluster.switch_off(second)
    cluster.until("the fence is mailed", lambda: subjects(first))
    run(first, FILL)  # only now, because the recovery frees a fifth of so small a volume
    cluster.until("three mails have come", lambda: len(subjects(first)) >= 3)
    run(first, f"rm {POINT}/filler; cp -p /root/controld.toml /etc/ocfs2")
    cluster.switch_on(second)
    cluster.until("three more have come", lambda: len(subjects(first)) >= 6)
    cluster.endure(60)
    text = (first.out / "mails").read_text()
    print(text, flush=True)
    assert [re.sub(r"\b(8[6-9]|9[0-4]) %", "89 %", it) for it in subjects(first)] == [
        f"{POINT} is below 85 % again",
        "ACTION: no daemon can start with this configuration",
        "n2 has failed, and has been fenced",
        "n2 is back",
        "the trouble is over",
        f"vm: {POINT} is 89 % full",
    ]
    assert "  do   correct it before the next boot" in text
    assert second.run(TIMER_STATE).out.strip() == "inactive"

    told = subjects(first)
    run(second, "systemctl unmask ocfs2-mail.timer")
    cluster.reboot(second)
    assert second.run(TIMER_STATE).out.strip() == "active"
    assert (subjects(first), subjects(second)) == (told, [])
    print("The reboot has given no mail", flush=True)
    cluster.type(first, "apt-get install --reinstall ./ocfs2-controld_*.deb")
    cluster.endure(TROUBLE_SECONDS + 60)
    assert (subjects(first), subjects(second)) == (told, [])


def footprint(node):
    """The number of the daemon's processes, and their memory in KiB. Those that have just begun may be passing."""
    pids = "$(paste -sd, /sys/fs/cgroup/system.slice/ocfs2_controld.service/cgroup.procs)"
    rows = [line.split() for line in run(node, f"ps -o etimes=,rss= -p {pids}").splitlines()]
    sizes = [int(size) for age, size in rows if int(age) > 10]
    return len(sizes), sum(sizes)


@TWO_NODES
def test_the_array_is_away_for_five_minutes_and_boots(cluster):
    first = cluster.nodes[0]
    before, *_ = steps("Restarting the array or a switch")
    assert "I/O to" not in cluster.type(first, *before.commands)
    cluster.cut_storage(cluster.nodes)
    cluster.endure(100)
    processes, memory = footprint(first)
    cluster.endure(200)
    later_processes, later_memory = footprint(first)
    print(f"From {processes} processes with {memory} KiB to {later_processes} with {later_memory}")
    status = cluster.machines.type(first, "ocfs2_ctl status").out
    cluster.target.restart()
    cluster.restore_storage(cluster.nodes)
    cluster.await_writes()
    assert later_processes <= processes
    assert later_memory < memory + 2048
    assert "fence now" not in status
    assert "fence drop" not in status


@TWO_NODES
def test_a_node_dies_while_the_array_is_away(cluster):
    node = cluster.nodes[1]
    cluster.cut_storage(cluster.nodes)
    cluster.endure(30)
    cluster.give_up(node)
    cluster.switch_off(node)
    cluster.endure(170)
    cluster.target.restart()
    cluster.restore_storage(cluster.nodes)
    cluster.await_writes()
    cluster.switch_on(node)


@TWO_NODES
def test_the_only_switch_of_two_nodes_restarts_and_costs_one(cluster):
    """Both keep their quorum, and fence as soon as they reach the disk. docs/limits.md says so."""
    for node in cluster.nodes:
        cluster.unplug(node)
    cluster.endure(150)
    for node in cluster.nodes:
        cluster.give_up(node)
        cluster.plug_in(node)
    cluster.until("one resets", lambda: not all(node.lives for node in cluster.nodes))
    loser, winner = sorted(cluster.nodes, key=lambda node: node.lives)
    cluster.healthy.append(winner)
    cluster.switch_off(loser)
    cluster.switch_on(loser)


@TWO_NODES
def test_a_volume_that_a_storage_daemon_keeps_ends_in_a_fence(cluster):
    """A shutdown would end a process of any other name, as test_own_reboot.py shows."""
    n1, n2 = cluster.nodes
    keep = f"exec /root/tgtd 1d <{POINT}/common"
    run(n1, f"cp /bin/sleep tgtd; systemd-run -p DefaultDependencies=no --working-directory=/ sh -c '{keep}'")
    cluster.give_up(n1)
    with cluster.unnoticed(n2):
        assert "canceled" in n1.run("systemctl stop corosync", PATIENCE).out
        ready(n1, unit=OCFS2)
        assert "dlm user daemon left" not in run(n1, "dmesg"), "a refused stop keeps the descriptor"
    fences = logged(n2, "fence_begun")
    n1.shut_down(15 * 60)  # the manual's limit; systemd's time-outs alone add up to 570 s
    cluster.await_writes()
    assert logged(n2, "fence_begun") != fences
    cluster.switch_on(n1)
    assert re.search(r"still busy.*tgtd", run(n1, "journalctl -b -1 -u ocfs2-unmount"), re.DOTALL)


@THREE_NODES
def test_the_only_switch_restarts(cluster):
    for node in cluster.nodes:
        cluster.unplug(node)
    cluster.endure(150)
    for node in cluster.nodes:
        cluster.plug_in(node)
        cluster.endure(4)


@THREE_NODES
def test_one_node_alone_loses_the_array(cluster):
    node = cluster.nodes[0]
    cluster.give_up(node)
    cluster.cut_storage([node])
    cluster.await_reset(node)
    cluster.await_writes()
    cluster.restore_storage([node])
    cluster.switch_on(node)


@THREE_NODES
def test_a_node_is_shut_down_while_the_array_is_away(cluster):
    """It never reaches the array again, as when its shutdown has already stopped the network."""
    node = cluster.nodes[1]
    cluster.cut_storage(cluster.nodes)
    cluster.endure(30)
    cluster.give_up(node)
    assert int(run(node, "cat /proc/sys/kernel/panic")), "a panic ends this guest, but would not reboot a machine"
    run(node, "systemctl --no-block poweroff")
    cluster.endure(480)
    cluster.restore_storage(cluster.healthy)
    cluster.await_writes()
    cluster.until("it goes off or reboots", lambda: not node.lives, WAIT_SECONDS + PATIENCE)
    cluster.switch_off(node)
    cluster.restore_storage([node])
    cluster.switch_on(node)
