"""With the real systemd, idle mounts outlast the guests at a shutdown, and a missing disk keeps no guest from starting.

The guests' units are stand-ins with the names and the order of libvirt's.
"""

import shlex

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS, GUESTS_TARGET
from tests.real.vm.lab.site import site
from tests.support.stock_guests import typed

pytestmark = pytest.mark.apart
# The pause lets systemd unmount whatever it does not have to keep.
SERVICE = """[Unit]
Requires=virt-guest-shutdown.target
After=virt-guest-shutdown.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=true
ExecStop=sh -c 'sleep {seconds}; findmnt -nt ocfs2 -o TARGET -l >/out/%N'
[Install]
WantedBy=multi-user.target
"""
UNITS = {
    "virt-guest-shutdown.target": "[Unit]\nDescription=As in libvirt\n",
    "libvirt-guests.service": SERVICE.format(seconds=5),
    "evacuate.service": SERVICE.format(seconds=15),
    "libvirtd.service": SERVICE.format(seconds=20).replace("[Unit]", "[Unit]\nBefore=libvirt-guests.service"),
    "ocfs2-mounts.service.d/short.conf": "[Service]\nEnvironment=PATIENCE=5\n",
}
FSTAB = f"""/srv/vm/save /srv/save none bind,_netdev,nofail 0 0
/srv/vm/save /srv/late none bind,_netdev,nofail,x-systemd.after=libvirt-guests.service 0 0
LABEL=missing /srv/missing ocfs2 {FSTAB_OPTIONS},x-systemd.device-timeout=0,x-systemd.before={GUESTS_TARGET} 0 0"""


def test_guests_start_without_one_disk_and_stop_before_the_idle_mounts():
    with site(nodes=1) as cluster:
        typed(cluster, 1, f"ocfs2_ctl setup volume --yes --format {cluster.disks[0].device} /srv/vm; mkdir $_/save")
        for name, text in UNITS.items():
            typed(cluster, 1, f"printf %s {shlex.quote(text)} | install -Dm644 /dev/fd/0 /etc/systemd/system/{name}")
        typed(cluster, 1, f"echo '{FSTAB}' >>/etc/fstab; systemctl enable libvirt-guests evacuate libvirtd")
        cluster.reboot(1)

        cluster.wait(1, "mountpoint /srv/save && mountpoint /srv/late")
        for unit in ("ocfs2-guests.target", "ocfs2-users.target", "libvirt-guests", "evacuate"):
            cluster.wait(1, f"systemctl is-active {unit}")
        typed(cluster, 1, "systemctl list-jobs | grep srv-missing.mount; systemctl restart libvirt-guests")
        typed(cluster, 1, "! touch /srv/missing/upload && ! journalctl -b | grep 'ordering cycle'")

        seen = cluster.guests[1].out
        (seen / "libvirt-guests").unlink()
        cluster.shut_down(1)
        for unit in ("libvirt-guests", "evacuate", "libvirtd"):
            assert {"/srv/vm", "/srv/save"} <= {*(seen / unit).read_text().split()}, unit
