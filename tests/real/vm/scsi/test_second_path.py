"""A cluster that was set up with one path gets a second, at first without multipath."""

import re
from dataclasses import dataclass, field

import pytest

from tests.real.vm.lab.recipes import follow, survives_restarts
from tests.real.vm.lab.site import site
from tests.real.vm.scsi import lio
from tests.real.vm.scsi.lab import Storage
from tests.real.vm.scsi.lio_setup import TARGET
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
SECOND = f"iscsiadm -m node -T {TARGET} -p 10.8.2.{lio.NUMBER}"
STRICT = "ocfs2_ctl status --strict"
WRITE = "date | dd of=/srv/vm/file conv=fsync"
SESSION_TIMEOUTS = "cat /sys/class/iscsi_session/*/recovery_tmo"
INSTALL_MULTIPATH = """
    mkdir -p /etc/systemd/system/multipathd.service.d
    printf '[Unit]\\nConditionVirtualization=\\n' >/etc/systemd/system/multipathd.service.d/lab.conf
    systemctl daemon-reload; systemctl enable --now multipathd
"""


@dataclass(frozen=True)
class OnePathAtFirst(Storage):
    """Only the nodes in `both` log in on the second path when they boot. The lab starts no multipathd."""

    both: set[int] = field(default_factory=set, compare=False)

    def device(self, volume):
        return Storage().device(volume)

    def connect(self, target, number, _luns):
        logout = "" if number in self.both else f"{SECOND} --logout"
        return f"{target.login(number)}\nmodprobe -a dm_multipath dm_service_time\n{logout}"


def add_a_path(cluster, node):
    """Udev gives the disk's name to the new path, which has no key. The mount stays on the old one."""
    link = f"readlink {cluster.disks[0].device}"
    old = typed(cluster, node, link).strip()
    typed(cluster, node, f"{SECOND} --login")
    cluster.wait(node, f"test $({link}) != {old}")
    cluster.wait(node, "ocfs2_ctl status | grep 'a further path'")
    assert not re.search("UNMOUNTED|do not cover", cluster.run(node, "ocfs2_ctl status").out)
    typed(cluster, node, WRITE)


def is_recovered(cluster, node, survivor):
    typed(cluster, node, WRITE)
    cluster.power_off(node)
    cluster.wait(survivor, f"ocfs2_ctl status | grep -E '^n{node} .*offline'")
    typed(cluster, survivor, WRITE)
    cluster.power_on(node)
    cluster.preload(node)
    cluster.wait(node, "mountpoint /srv/vm")


def is_on_multipath(cluster, node):
    cluster.wait(node, "findmnt /srv/vm | grep /dev/mapper")
    typed(cluster, node, "udevadm trigger --settle --subsystem-match=block")
    assert typed(cluster, node, SESSION_TIMEOUTS).split() == ["5", "5"], "a failover would take this long"


def test_a_node_with_a_further_path_is_fenced_and_fences_and_then_changes_to_multipath():
    storage = OnePathAtFirst(paths=2)
    with site(nodes=2, storage=storage) as cluster:
        disk = cluster.disks[0].device
        everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes --cache-survives {disk}")
        for node in cluster.on:
            cluster.wait(node, STRICT)
            typed(cluster, node, f"ocfs2_ctl setup volume --yes {'--format' * (node == 1)} {disk} /srv/vm")
        cluster.each(cluster.save, cluster.on)

        add_a_path(cluster, 2)
        cluster.wait(1, STRICT)
        is_recovered(cluster, 2, 1)

        add_a_path(cluster, 2)
        typed(cluster, 2, "ocfs2_ctl replace ocfs2_controld")
        cluster.wait(2, "ocfs2_ctl status | grep 'a further path'")
        is_recovered(cluster, 1, 2)

        typed(cluster, 2, "ocfs2_ctl ok-to-stop")
        storage.both.add(2)
        assert typed(cluster, 2, SESSION_TIMEOUTS).split() == ["900", "900"]
        prose = {1: INSTALL_MULTIPATH, 3: lambda node: is_on_multipath(cluster, node)}
        prose[5] = lambda node: cluster.wait(node, STRICT)
        assert "same identifier" not in follow(cluster, "From one path to multipath", prose, subject=2)
        survives_restarts(cluster, 2)
        is_on_multipath(cluster, 2)
        assert typed(cluster, 2, "multipathd show maps raw format %Q").strip() == "180 chk"
