"""Volumes on LUKS are unlocked and mounted after a reboot, also if the array is late. With the real systemd."""

import shlex

import pytest

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.site import Systemd
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.scsi.lab import of_storage_page
from tests.support.late_storage import LateStorage, wait_for_paths
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
KEY = "/etc/ocfs2/vm.key"
FORMAT = "cryptsetup luksFormat --batch-mode --pbkdf pbkdf2 --pbkdf-force-iterations 1000"
MOUNTED = "mountpoint /srv/vm && mountpoint /srv/db"


def test_a_whole_disk_and_a_shared_group_come_back_without_an_operator():
    packages = cache.lacking("cryptsetup-bin", "libcryptsetup12", "libpopt0", "libargon2-1", "libjson-c5")
    parts = {"storage": LateStorage(paths=2), "init": Systemd(), "packages": packages}
    with stock(Rig(2, 0, 2, 200, suite=uml.FASTEST, control="nobody", transport="knet", **parts)) as cluster:
        plain, shared = (disk.device for disk in cluster.disks)
        wait_for_paths(cluster, 4)
        line = of_storage_page("crypttab")
        crypttab = f"{line.replace('DISK', plain)}\n{line.replace('vm DISK', f'pv {shared}')}"
        everywhere(cluster, f"echo secret >{KEY}; echo {shlex.quote(crypttab)} >/etc/crypttab")
        typed(cluster, 1, f"udevadm settle; {FORMAT} {plain} {KEY}; {FORMAT} {shared} {KEY}")
        everywhere(cluster, f"udevadm settle; ocfs2_ctl fence setup scsi --yes --cache-survives {plain} {shared}")
        everywhere(cluster, of_storage_page("luks-unlock"))
        cluster.each(lambda node: cluster.wait(node, "ocfs2_ctl fence test"), cluster.on)
        typed(cluster, 1, of_storage_page("luks-format").replace("setup volume", "setup volume --yes"))
        typed(cluster, 2, "ocfs2_ctl setup volume --yes /dev/mapper/vm /srv/vm")
        everywhere(cluster, "systemctl start systemd-cryptsetup@pv lvmlocks")
        typed(cluster, 1, "vgcreate --shared vg /dev/mapper/pv; lvcreate -y -L 160M -n db vg")
        typed(cluster, 1, "blkdiscard --zeroout /dev/vg/db; lvchange -an vg/db")
        for node in cluster.on:
            typed(cluster, node, "ocfs2_ctl setup volume --yes --format /dev/vg/db /srv/db")
        everywhere(cluster, "echo kept | tee /srv/{vm,db}/$HOSTNAME; sync /srv/*/$HOSTNAME")

        cluster.reboot(2)
        cluster.wait(2, MOUNTED)

        cluster.shut_down(2, 1)
        cluster.target.guest.power_off()
        cluster.power_on(1, 2)
        for node in cluster.on:
            cluster.wait(node, "journalctl -u systemd-cryptsetup@vm | grep 'Dependency failed'")
        cluster.target.restart()
        cluster.each(lambda node: cluster.wait(node, f"{MOUNTED} && ocfs2_ctl status --strict"), cluster.on)
        assert typed(cluster, 2, "cat /srv/*/n?").split() == ["kept"] * 4
