"""A peer dies while a node mounts its volumes at boot, under the real systemd."""

import shlex

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.real.vm.lab.site import site
from tests.support.stock_guests import everywhere, typed

pytestmark = [pytest.mark.usefixtures("uml"), pytest.mark.apart]
POINTS = ("/srv/my-vm", "/srv/cancelled", "/srv/unmounted")
UNITS = {
    # It lets the test choose the moment between the cluster's admission and two of the mounts.
    "hold": r"""[Unit]
After=ocfs2-cluster.service
Before=srv-my\x2dvm.mount srv-cancelled.mount
[Service]
Type=oneshot
ExecStart=/bin/sh -c 'until [ -e /run/go ]; do sleep 0.5; done'
""",
    "writer": "[Unit]\nRequiresMountsFor=/srv/my-vm\n[Service]\nExecStart=touch /srv/my-vm/written\n",
}


def test_the_mount_is_repeated_with_its_service_and_what_the_administrator_has_stopped_is_not():
    with site(nodes=2, luns=len(POINTS)) as cluster:
        for disk, point in zip(cluster.disks, POINTS, strict=True):
            typed(cluster, 1, f"mkfs.ocfs2 -F -q -J size=4M --cluster-stack=cman --cluster-name=demo {disk.device}")
            everywhere(cluster, f"echo {disk.device} {point} ocfs2 {FSTAB_OPTIONS} >>/etc/fstab")
        typed(cluster, 2, f"systemctl daemon-reload; systemctl start {' '.join(POINTS)}")
        for name, text in UNITS.items():
            typed(cluster, 1, f"echo {shlex.quote(text)} >/etc/systemd/system/{name}.service")
        typed(cluster, 1, f"systemctl add-wants multi-user.target {' '.join(UNITS)}")
        cluster.reboot(1)
        cluster.wait(1, "mountpoint /srv/unmounted")
        typed(cluster, 1, "umount /srv/unmounted")

        cluster.power_off(2)
        typed(cluster, 1, "touch /run/go")
        for point in POINTS[:2]:
            cluster.wait(1, f"journalctl -u ocfs2-mount-retry | grep 'trying again.*{point}'")
        cluster.wait(1, "systemctl list-jobs | grep srv-cancelled.mount")
        typed(cluster, 1, "systemctl list-jobs; journalctl -u ocfs2-mount-retry; systemctl stop /srv/cancelled")
        assert "Dependency failed" in typed(cluster, 1, "journalctl -u writer")
        cluster.wait(1, "ocfs2_ctl fence ack n2 --yes-i-am-sure")

        cluster.wait(1, "test -e /srv/my-vm/written")
        cluster.wait(1, "! systemctl is-active ocfs2-mount-retry")
        assert typed(cluster, 1, "findmnt -rn -t ocfs2 -o TARGET").split() == ["/srv/my-vm"]
        assert "UNMOUNTED  /srv/cancelled, /srv/unmounted" in typed(cluster, 1, "ocfs2_ctl status")
