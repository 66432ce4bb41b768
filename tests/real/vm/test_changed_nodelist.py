"""corosync.conf is changed under mounts, and the daemons are then restarted, as an update does. That costs no node."""

import pytest

from tests.real.vm.lab.parts import Disks
from tests.real.vm.lab.rig import Rig
from tests.real.vm.lab.site import site
from tests.real.vm.lab.uml import FASTEST
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
CONF = "/etc/corosync/corosync.conf"
RENUMBER = "s/nodeid: 2/nodeid: 7/"
EDITS = (
    r"s/ring0_addr: 10.9.0.\(.\)/&\ndlm_addr: 10.7.0.\1/",
    r"s/name: n2/&\ndlm_addr: nonsense/",
    "s/name: n2/name: n1/",
    "s/cluster_name: .*/cluster_name: other/",
    RENUMBER,
)


@pytest.fixture
def cluster():
    """Two nodes with systemd, and a mounted volume."""
    with site(nodes=2, storage=Disks()) as cluster:
        for node, flags in ((1, "--format"), (2, "")):
            cluster.run(node, f"ocfs2_ctl setup volume --yes {flags} /dev/vda /srv/vm; mountpoint /srv/vm").check()
        typed(cluster, 1, "touch /srv/vm/log")
        yield cluster


def test_systemd_starts_both_successors_after_corosync_has_moved_to_another_network(cluster):
    for node in cluster.on:
        typed(cluster, node, f"ip address add 10.7.0.{node}/24 dev eth0; sed -i s/10.9.0./10.7.0./ {CONF}")
    everywhere(cluster, "systemctl restart corosync; date >>/srv/vm/log")
    typed(cluster, 2, "systemctl try-restart o2cb_controld ocfs2_controld")
    cluster.wait(1, "ocfs2_ctl status --details | grep 'running  *n1 n2'")
    assert "[restart_needed]" in typed(cluster, 2, "ocfs2_ctl status", fails=True)
    everywhere(cluster, "date >>/srv/vm/log")


def test_a_new_cluster_name_keeps_the_volume_running_but_another_cluster_is_not_joined(cluster):
    typed(cluster, 2, f"sed -i.good 's/cluster_name: .*/cluster_name: other/' {CONF}")
    for units in ("corosync", "o2cb_controld ocfs2_controld"):
        typed(cluster, 2, f"systemctl try-restart {units}")
        everywhere(cluster, "date >>/srv/vm/log")
        cluster.wait(2, """ocfs2_ctl status | grep 'corosync.conf is now "other"'""")

    typed(cluster, 1, "systemctl stop /srv/vm")
    typed(cluster, 2, f"ip address add 10.7.0.2/24 dev eth0; sed -i s/10.9.0./10.7.0./ {CONF}")
    typed(cluster, 2, "systemctl restart corosync; ocfs2_ctl replace ocfs2_controld")
    cluster.wait(2, "ocfs2_ctl status | xargs -d '\\n' | grep 'which *has *other *nodes'")
    typed(cluster, 2, f"mv {CONF}.good {CONF}; systemctl restart corosync")
    typed(cluster, 1, "systemctl start /srv/vm")
    everywhere(cluster, "date >>/srv/vm/log")
    assert "cluster_name" not in cluster.run(2, "ocfs2_ctl status").out


def test_successors_take_over_whatever_a_reload_has_done_to_their_node(boot):
    cluster = boot(Rig(suite=FASTEST))
    cluster.mount_all()
    typed(cluster, 1, "touch /mnt/0/log")
    for edit in EDITS:
        everywhere(cluster, f"sed -i.good '{edit}' {CONF}")
        typed(cluster, 1, "corosync-cfgtool -R")
        for daemon in ("o2cb_controld", "ocfs2_controld"):
            cluster.stop(2, daemon, "USR1")
            cluster.start(2, daemon)  # waits until it is ready
        if edit == RENUMBER:  # node 7 has n2's name and has never been seen, so outlast timeouts.join_delay
            cluster.wait(2, "ours ocfs2_ctl status | grep '^nodeid 2.* up [0-9]*m'")
            assert "[nodelist_differs]" in typed(cluster, 2, "ours ocfs2_ctl status", fails=True)
        everywhere(cluster, f"date >>/mnt/0/log; mv {CONF}.good {CONF}")
        typed(cluster, 1, "corosync-cfgtool -R")
        cluster.wait(2, "ours ocfs2_ctl status --strict")
    assert not cluster.fenced


def test_the_daemons_follow_a_new_id_although_a_mount_comes_at_once_and_a_new_address_after_the_unmount(cluster):
    is_well = "ocfs2_ctl status --strict && mountpoint /srv/vm && systemctl is-active o2cb_controld"
    swap = "s/nodeid: 1/nodeid: X/; s/nodeid: 2/nodeid: 1/; s/nodeid: X/nodeid: 2/"
    everywhere(cluster, f"systemctl stop /srv/vm; sed -i '{swap}' {CONF}")
    everywhere(cluster, "systemctl restart corosync; systemctl start /srv/vm")
    cluster.each(lambda node: cluster.wait(node, is_well), cluster.on)

    for node in cluster.on:
        typed(cluster, node, f"ip address add 10.7.0.{node}/24 dev eth0; sed -i s/10.9.0./10.7.0./ {CONF}")
    everywhere(cluster, "systemctl restart corosync; date >>/srv/vm/log")
    cluster.wait(2, "ocfs2_ctl status | grep restart_needed")
    everywhere(cluster, "systemctl stop ocfs2-unmount")
    everywhere(cluster, "systemctl start /srv/vm")
    cluster.each(lambda node: cluster.wait(node, is_well), cluster.on)
