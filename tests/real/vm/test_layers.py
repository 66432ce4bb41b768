"""`setup volume` and `check` on real layers of LVM and md. The tests share one boot."""

import pytest

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.stock import Rig, stock
from tests.support.stock_guests import PACKAGES, typed

pytestmark = pytest.mark.apart
PREPARE = """modprobe -a dm_thin_pool dm_snapshot raid1 md-cluster; mkdir -p /run/lvm /run/lock/lvm; : >/etc/fstab
    printf '#!/bin/sh\\necho loaded\\n' >/usr/local/sbin/systemctl; chmod +x /usr/local/sbin/systemctl
    echo 'global { thin_check_executable = "" } devices { obtain_device_list_from_udev = 0 }
          activation { udev_sync = 0 udev_rules = 0 monitoring = 0 }' >/etc/lvm/lvm.conf
    vgcreate san /dev/vda /dev/vdb"""
MIRROR = "MDADM_NO_UDEV=1 mdadm --create --run --assume-clean --metadata=1.2 -l 1 -n 2"


@pytest.fixture(scope="module")
def cluster():
    packages = (*cache.lacking("mdadm"), *PACKAGES)
    with stock(Rig(volumes=0, blank=6, megabytes=256, suite=uml.FASTEST, packages=packages)) as made:
        typed(made, 1, PREPARE)
        yield made


@pytest.mark.parametrize(
    ("create", "device", "said"),
    [
        ("lvcreate -i 2 -L 64M -n striped san", "/dev/san/striped", "mkfs.ocfs2"),
        ("lvcreate --thin -L 32M -V 64M -n thin san/pool", "/dev/san/thin", "it is a thin volume"),
        ("lvcreate -L 64M -n origin san; lvcreate -s -L 8M san/origin", "/dev/san/origin", "origin of a snapshot"),
        (f"{MIRROR} --bitmap=internal /dev/md0 /dev/vdc /dev/vdd", "/dev/md0", "it is an md array (raid1)"),
        (f"{MIRROR} --bitmap=clustered /dev/md1 /dev/vde /dev/vdf", "/dev/md1", "mkfs.ocfs2"),
    ],
)
def test_the_setup_formats_only_what_can_be_shared(cluster, create, device, said):
    typed(cluster, 1, create)
    done = cluster.run(1, f"ours ocfs2_ctl setup volume --dry-run --format {device} /srv/vm")
    assert said in done.out
    assert (done.code == 0) == (said == "mkfs.ocfs2")


def test_an_existing_volume_still_mounts_and_then_fails_the_check(cluster):
    typed(cluster, 1, "lvcreate --thin -L 100M -V 100M -n web san/second")
    typed(cluster, 1, f"mkfs.gfs2 -O -q -j 2 -J 8 -t {NAME}:web /dev/san/web; mkdir -p /srv/web")
    for protocol in ("lock_dlm", "lock_nolock"):
        typed(cluster, 1, f"mount -o lockproto={protocol} /dev/san/web /srv/web")
        said = cluster.run(1, "ours ocfs2_ctl check; umount /srv/web").check()
        assert ("san-web cannot be shared" in said) == (protocol == "lock_dlm"), said
