"""The recipe that adds a quorum device, with Debian's own packages, ssh and TLS, under a mount on Debian 12 and 13."""

import pytest

from tests.real.vm.lab import bare, mirror
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.system import System
from tests.support.manual import typed
from tests.support.recipes import steps
from tests.support.systemd_guests import POINT, stays_mounted

pytestmark = pytest.mark.apart
SUITES = ("bookworm", "trixie")
QNETD = "10.0.0.3"
CONF = "/etc/corosync/corosync.conf"
VOTES = "sleep 2; ocfs2_ctl check | grep 'the quorum device votes for every member'"


def allow_ssh(first, machines):
    """Give all machines an archive, and let root of the first log in to each."""
    for machine, suite in zip(machines, (*SUITES, "bookworm"), strict=True):
        wanted = "--no-install-recommends install openssh-server corosync-qdevice corosync-qnetd"
        mirror.use(machine, mirror.mirror(suite, bare.packages(suite), wanted))
    both(machines, lambda machine: run(machine, "apt-get update; apt-get -y install openssh-server"))
    run(first, "ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519")
    run(first, "echo StrictHostKeyChecking accept-new >/root/.ssh/config")
    key = run(first, "cat /root/.ssh/id_ed25519.pub")
    both(machines, lambda machine: run(machine, f"mkdir -p /root/.ssh; echo '{key}' >/root/.ssh/authorized_keys"))


def follow_the_recipe(machines, third):
    places = {"the third machine": [third], "every node": machines.nodes, "one node": machines.nodes[:1]}
    *changes, _check = steps("Adding a quorum device")
    for step in changes:
        for machine in places[step.where]:
            if step.text:
                conf = run(machine, f"cat {CONF}").replace("two_node: 1", "\n".join(step.text))
                run(machine, f"echo '{conf.replace('QNETD', QNETD)}' >{CONF}")
            machines.type(machine, *(line.replace("QNETD", QNETD) for line in step.commands)).check()
    both(machines.nodes, lambda node: node.until(VOTES, 120))


def test_a_quorum_device_is_added_under_a_mount_and_outlasts_reboots():
    with (
        bare.with_the_package(*SUITES) as machines,
        System(machines.lab, 3, "bookworm", bare.packages("bookworm"), attach=machines.target.attach) as third,
    ):
        n1, n2 = machines.nodes
        third.boot()
        for block in ("corosync", "install", "fencing"):
            both(machines.nodes, lambda node, block=block: machines.type(node, *typed(block)).check())
        for node, block in ((n1, "format"), (n2, "volume")):
            machines.type(node, *typed(block)).check()
        allow_ssh(n1, (n1, n2, third))

        with stays_mounted(n1), stays_mounted(n2):
            follow_the_recipe(machines, third)
        assert run(third, "corosync-qnetd-tool -lv | grep -c 'TLS active:.*Yes'") == "2\n"
        for node in machines.nodes:
            run(node, f"date >{POINT}/$HOSTNAME; ocfs2_ctl replace; ! journalctl -u ocfs2_controld | grep fence_begun")

        for node in machines.nodes:
            node.shut_down(how="reboot")
            node.boot()
            node.until(f"sleep 2; test -s {POINT}/n1 -a -s {POINT}/n2 && ocfs2_ctl status --strict")
            node.until(VOTES, 120)
