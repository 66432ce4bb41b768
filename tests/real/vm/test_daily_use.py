"""Slips of daily operation on real kernels, with systemd and udev: each is named, with a remedy that works."""

import re

import pytest

from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.site import site
from tests.support.stock_guests import typed

pytestmark = pytest.mark.apart
SETUP = "ocfs2_ctl setup volume --yes"


def test_a_short_path_a_bare_mount_point_and_a_mount_without_locks():
    with site(nodes=1, luns=2) as cluster:
        first, second = (disk.device for disk in cluster.disks)
        without_sbin = "env -i PATH=/usr/bin:/bin /usr/sbin/ocfs2_ctl"
        typed(cluster, 1, f"{without_sbin} setup volume --yes --format {first} /srv/vm")
        typed(cluster, 1, f"{without_sbin} report -o /run/report.tar.gz")
        typed(cluster, 1, "tar -xOf /run/report.tar.gz --wildcards '*/corosync/quorum.txt' | grep Quorate")

        typed(cluster, 1, "systemctl start ocfs2-seal; systemctl stop /srv/vm; if date >/srv/vm/upload; then false; fi")
        typed(cluster, 1, "chattr -i /srv/vm; date >/srv/vm/upload")  # as with an earlier release
        for command in (f"{SETUP} {first} /srv/vm", "ocfs2_ctl check"):
            assert re.search("/srv/vm/upload.*move", typed(cluster, 1, command, fails=True))
        hidden = typed(cluster, 1, "systemctl start /srv/vm; ocfs2_ctl check")
        show, place, hide = re.search(r"/srv/vm/upload; do: (.*); move them from (\S+) .*; (.*)", hidden).groups()
        assert "upload" not in typed(cluster, 1, f"{show}; mv {place}/* /srv/vm; {hide}; ocfs2_ctl check")

        typed(cluster, 1, f"{mkfs_gfs2('web', journals=2)} {second}")
        typed(cluster, 1, f"mount --mkdir -o lockproto=lock_nolock {second} /mnt/web")
        for hide in ("true", "mount -t tmpfs none /mnt/web"):
            for command in ("status", "check"):
                assert "without cluster locks" in typed(cluster, 1, f"{hide}; ocfs2_ctl {command}", fails=True)


def test_a_volume_grows_only_when_every_node_has_rescanned():
    with site(nodes=2, luns=2) as cluster:
        disk = cluster.disks[0].device
        rescan = f"echo 1 >/sys/block/$(basename $(readlink -f {disk}))/device/rescan"
        typed(cluster, 1, f"{SETUP} --format {disk} /srv/vm")
        typed(cluster, 2, f"udevadm trigger --settle {disk}")
        twice = r"printf '0 204800 linear /dev/vda 0\n204800 204800 linear /dev/vdb 0\n'"
        cluster.target.guest.run(f"{twice} | dmsetup reload --noudevsync lun0").check()
        cluster.target.release(0)
        grow = "ocfs2_ctl grow --rescanned /srv/vm"
        assert "n2 cannot confirm the new size" in typed(cluster, 1, f"{rescan}; {grow}", fails=True)
        typed(cluster, 2, f"mount --mkdir {disk} /srv/vm")
        assert "n2 cannot confirm the new size" in typed(cluster, 1, grow, fails=True)
        typed(cluster, 2, rescan)
        assert "200 MiB on n1, n2" in typed(cluster, 1, grow)
        typed(cluster, 2, "dd if=/dev/zero of=/srv/vm/image bs=1M count=120 conv=fsync")
