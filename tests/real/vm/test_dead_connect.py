"""A node fails while the others are connecting to its DLM. From Linux 6.12 on, two kernel calls wait for that connect.

User-Mode Linux cannot destroy a socket and Debian's usual kernel can, so each of them tests one way to abort it.
"""

import pytest

from tests.real.vm.lab.corosync import O2CB, OCFS2
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import STABLE

CONNECTING = "ss -Htn state syn-sent dst 10.9.0.3:7777 | grep -q ."
# The DLM's connects to n3 go to a gateway that drops them. The daemons' probes of the port do not match the rule.
ROUTED = """
ip neigh replace 10.9.0.254 lladdr 02:00:00:00:00:00 dev eth0 nud permanent
ip route replace 10.9.0.3 via 10.9.0.254 table 7
ip rule add ipproto tcp dport 7777 table 7
"""
DROP = "ip rule add blackhole ipproto"


def three_nodes(kind):
    fields = {"nodes": 3, "volumes": 2, "suite": STABLE}
    return stock(emulated("only its kernel can destroy a socket", **fields) if kind == "qemu" else Rig(**fields))


def begin_mount(cluster, number, volume):
    disk = cluster.disks[volume]
    return cluster.begin(number, f"sh -c 'mount -t ocfs2 {disk.device} {disk.point}; echo ended $?'", "mount")


def until_connecting(cluster, *numbers):
    cluster.until(f"{numbers} connect to n3", lambda: all(cluster.run(it, CONNECTING).code == 0 for it in numbers))


def assert_recovery_did_not_wait(cluster, *connecting):
    """The connects end with ECONNABORTED or ECONNRESET, never with ETIMEDOUT, however slow the host is."""
    for number in (1, 2):
        cluster.run(number, f"date >/mnt/0/{number} && sync /mnt/0/{number}").check()
    for number in connecting:
        errors = {line.split()[-1] for line in cluster.guests[number].messages("connect to node 3 try")}
        assert errors
        assert errors <= {"-103", "-104"}


@pytest.mark.parametrize(
    "kind", [pytest.param("uml", marks=pytest.mark.long), pytest.param("qemu", marks=pytest.mark.apart)]
)
def test_a_node_that_is_fenced_but_running_is_removed_and_can_return(kind):
    """n1 reaches it through a gateway, and n2 directly."""
    with three_nodes(kind) as cluster:
        cluster.each(lambda number: cluster.mount(number).check(), (1, 2))
        # The join passes the test of the port, and then waits for o2cb_controld.
        joins, pid = len(cluster.lines(2, OCFS2, "join_begun")), f"$(cut -d' ' -f1 /run/ocfs2/{O2CB}.pid)"
        cluster.run(3, f"kill -STOP {pid}").check()
        begin_mount(cluster, 3, 0)
        cluster.until("the join begins", lambda: len(cluster.lines(2, OCFS2, "join_begun")) > joins)
        cluster.run(1, ROUTED).check()
        cluster.run(3, f"{DROP} tcp sport 7777 && {DROP} tcp dport 7777 && kill -CONT {pid}").check()
        until_connecting(cluster, 1, 2)

        cluster.fences.clear()
        cluster.run(3, f"{DROP} udp").check()
        cluster.run(1, "until ours ocfs2_ctl fence ack n3 --yes-i-am-sure; do sleep 1; done").check()
        assert_recovery_did_not_wait(cluster, 1, 2)
        assert cluster.on == [1, 2, 3]

        cluster.power_off(3)
        cluster.fences.set()
        cluster.run(1, "ip rule del table 7").check()
        cluster.power_on(3)
        cluster.mount(3).check()
        cluster.run(3, "cat /mnt/0/1 /mnt/0/2").check()


@pytest.mark.apart
def test_a_lockspace_that_is_just_adding_the_failed_node_can_be_stopped():
    with three_nodes("uml") as cluster:
        for number, volume in ((1, 0), (2, 0), (2, 1), (3, 1)):
            cluster.mount(number, volume).check()
        cluster.run(1, ROUTED).check()
        cluster.run(3, f"{DROP} tcp dport 7777 to 10.9.0.1").check()
        begin_mount(cluster, 3, 0)
        until_connecting(cluster, 1)
        mount = begin_mount(cluster, 1, 1)
        cluster.event(1, OCFS2, "group_started", fs=cluster.disks[1].uuid)

        cluster.power_off(3)
        cluster.until("n1 has mounted", lambda: "ended 0" in mount.read_text())
        assert_recovery_did_not_wait(cluster, 1)
