"""What depends on a volume, and what keeps it: bind mounts, containers, loop devices and lazy unmounts."""

import json

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.real.vm.lab.rig import Rig
from tests.real.vm.lab.uml import FASTEST
from tests.support.stock_guests import typed

pytestmark = pytest.mark.long
FSTAB = f"/dev/vda /mnt/0 ocfs2 {FSTAB_OPTIONS} 0 0\\n/mnt/0/www /srv/www none bind,_netdev,nofail 0 0\\n"
STRICT, FSCK = "ours ocfs2_ctl status --strict", "ours ocfs2_ctl fsck /dev/vda </dev/null"


def test_a_missing_bind_mount_and_whatever_keeps_a_stopped_volume_are_named(boot):
    cluster = boot(Rig(nodes=1, suite=FASTEST))
    cluster.mount_all()
    typed(cluster, 1, f"printf '{FSTAB}' >/etc/fstab; mkdir -p /mnt/0/www /srv/www")
    assert "UNMOUNTED  /srv/www" in typed(cluster, 1, STRICT, fails=True)
    typed(cluster, 1, f"mount -a; {STRICT}; umount /srv/www; : >/etc/fstab")

    typed(cluster, 1, "cp /bin/sleep /usr/local/bin/cadvisor")
    cluster.begin(1, "unshare --mount --propagation private cadvisor infinity", "container")
    cluster.wait(1, "pgrep -x cadvisor")
    assert "IN USE" not in typed(cluster, 1, STRICT)
    cluster.umount(1).check()
    assert "cadvisor (pid " in typed(cluster, 1, STRICT)
    refusal = typed(cluster, 1, FSCK, fails=True)
    assert "cadvisor (pid " in refusal
    assert "systemctl stop" not in refusal

    cluster.mount_all()
    typed(cluster, 1, "kill $(pgrep -x cadvisor); modprobe loop; truncate -s 1M /mnt/0/image")
    loop = typed(cluster, 1, "losetup --find --show /mnt/0/image").strip()
    assert f"losetup -d {loop}" in typed(cluster, 1, FSCK, fails=True)
    cluster.begin(1, "sh -c 'exec cadvisor infinity >/mnt/0/log'", "writer")
    cluster.wait(1, "test -e /mnt/0/log")
    kept = json.loads(typed(cluster, 1, f"umount -l /mnt/0; {STRICT} --json"))["kept_volumes"]
    assert [each["why"].split(" (pid")[0].split(" may")[0] for each in kept] == [f"the loop device {loop}", "cadvisor"]
    typed(cluster, 1, f"losetup -d {loop}; kill $(pgrep -x cadvisor)")
    cluster.wait(1, f"{STRICT} >/run/said && ! grep 'IN USE' /run/said")
