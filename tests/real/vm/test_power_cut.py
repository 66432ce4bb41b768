"""After a power cut everything comes back without an operator, under the real systemd, udev and multipathd."""

import shlex
import time

import pytest

from tests.real.vm.lab.site import site
from tests.support.late_storage import LateStorage, wait_for_paths
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
ARRAY_DELAY = 300
SERVICE = "[Unit]\nRequiresMountsFor=/srv/%i\n[Service]\nExecStart=touch /srv/%i/%H /run/served-%i\n"


def test_three_nodes_mount_and_serve_when_the_array_returns_five_minutes_after_them():
    """OCFS2 on a whole LUN, and both OCFS2 and GFS2 on shared LVM."""
    with site(nodes=3, luns=2, megabytes=400, storage=LateStorage(paths=2)) as cluster:
        plain, shared = (disk.device for disk in cluster.disks)
        wait_for_paths(cluster, 4)
        everywhere(cluster, f"udevadm settle; ocfs2_ctl fence setup scsi --yes --cache-survives {plain} {shared}")
        typed(cluster, 1, f"systemctl start lvmlocks; vgcreate --shared vg {shared}")
        typed(cluster, 1, "lvcreate -L 200M -n web vg; lvcreate -L 160M -n db vg")
        volumes = {"vm": (plain, "ocfs2"), "web": ("/dev/vg/web", "gfs2"), "db": ("/dev/vg/db", "ocfs2")}
        for name, (device, fstype) in volumes.items():
            typed(cluster, 1, f"ocfs2_ctl setup volume --yes --format --type {fstype} {device} /srv/{name}")
        everywhere(cluster, f"echo {shlex.quote(typed(cluster, 1, 'cat /etc/fstab'))} >/etc/fstab")
        everywhere(cluster, f"echo {shlex.quote(SERVICE)} >/etc/systemd/system/shop@.service")
        everywhere(cluster, "systemctl add-wants multi-user.target shop@{vm,web,db}; systemctl daemon-reload")
        everywhere(cluster, f"udevadm trigger --settle {plain}; systemctl start --no-block /srv/{{vm,web,db}}")
        cluster.each(lambda node: cluster.wait(node, "findmnt -n -t ocfs2,gfs2 | wc -l | grep 3"), cluster.on)
        everywhere(cluster, "echo kept | tee /srv/{vm,web,db}/$HOSTNAME.old; sync /srv/*/$HOSTNAME.old")

        cluster.each(cluster.save, cluster.on)
        cluster.each(cluster.power_off, cluster.on)
        cluster.target.guest.power_off()
        cluster.power_on(1, 2, 3)
        returns_at = time.monotonic() + ARRAY_DELAY
        cluster.wait(1, "journalctl -u shop@vm | grep 'Dependency failed'")
        assert "/srv/web: its disk /dev/vg/web is missing" in typed(cluster, 1, "ocfs2_ctl status", fails=True)
        typed(cluster, 1, "systemctl is-active remote-fs.target")  # logins wait for it
        time.sleep(max(0, returns_at - time.monotonic()))
        cluster.target.restart()
        returned = time.monotonic()
        cluster.each(lambda node: cluster.wait(node, "ls /run/served-{vm,web,db}"), cluster.on)
        print(f"all services ran {time.monotonic() - returned:.0f} s after the array had returned")
        cluster.each(lambda node: cluster.wait(node, "ocfs2_ctl status --strict"), cluster.on)
        assert typed(cluster, 3, "cat /srv/*/*.old").split() == ["kept"] * 9
        everywhere(cluster, "journalctl -o cat -u ocfs2-mount-retry; ! journalctl -u ocfs2_controld | grep fence_begun")
