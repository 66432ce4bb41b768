"""Machines whose corosync is not, or was not, that of their cluster. The tests share one boot and run in order."""

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.real.vm.lab import bare
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.system import repeated
from tests.support.manual import typed
from tests.support.systemd_guests import MKFS, POINT

pytestmark = pytest.mark.apart
CONF = "/etc/corosync/corosync.conf"
HEALTHY = repeated("sleep 2; ocfs2_ctl status", 120)


@pytest.fixture(scope="module")
def machines():
    with bare.with_the_checkout() as made:
        both(made.nodes, lambda node: made.type(node, *typed("install")).check())
        yield made


def test_a_volume_that_was_set_up_on_the_sample_goes_on_mounting(machines):
    n1, _ = machines.nodes
    run(n1, f"{MKFS.replace('prod', 'debian')} {bare.LUN}; echo {bare.LUN} {POINT} ocfs2 {FSTAB_OPTIONS} >/etc/fstab")
    run(
        n1,
        f"systemctl daemon-reload; systemctl start {POINT}; touch {POINT}/file; systemctl stop {POINT}; : >/etc/fstab",
    )
    machines.erase()


def test_a_named_cluster_of_one_node_works_and_its_twin_is_warned(machines):
    n1, n2 = machines.nodes
    rename = f"sed -i 's/cluster_name: debian/cluster_name: lab/' {CONF}; systemctl restart corosync; {HEALTHY}"
    both(machines.nodes, lambda node: run(node, rename))
    machines.type(n1, *typed("format")).check()
    refused = n2.run(f"ocfs2_ctl setup volume {bare.LUN} {POINT}")
    assert refused.code == 1
    assert "slot map shows node 1" in refused.out
    assert "_controld[" not in run(n2, "journalctl -p err"), "a restart of corosync is no error"
    n2.crash()


@pytest.mark.parametrize(
    ("host", "restart"),
    [
        (11, "systemctl restart o2cb_controld ocfs2_controld"),
        (12, "systemctl restart ocfs2_controld o2cb_controld"),
        (13, "systemctl restart o2cb_controld; systemctl restart ocfs2_controld"),
        (14, "systemctl restart ocfs2_controld; systemctl restart o2cb_controld"),
        (15, "ocfs2_ctl replace"),
    ],
)
def test_a_restart_in_any_order_gives_the_kernel_the_new_address(machines, host, restart):
    n1, address = machines.nodes[0], f"10.0.0.{host}"
    entry, pid = "cat /sys/kernel/config/dlm/cluster/comms/1/addr_list", "systemctl show -P MainPID o2cb_controld"
    before = run(n1, f"systemctl start {POINT}; {entry}; {pid}")
    run(n1, f"ip address add {address}/24 dev eth0; sed -i 's/ring0_addr:.*/ring0_addr: {address}/' {CONF}")
    run(n1, "systemctl restart corosync")
    n1.until(f"sleep 1; ocfs2_ctl status | grep -F {address}")
    assert run(n1, f"touch {POINT}/file; {entry}; {pid}") == before, "nothing may change under a mount"
    machines.type(n1, f"systemctl stop {POINT}", restart, HEALTHY).check()
    assert address in run(n1, entry).split()
