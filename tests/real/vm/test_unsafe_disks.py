"""Disks and images that lose or falsify data without an error. The tests share one boot."""

import pytest

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart
LIBVIRT = """set -e; for group in kvm libvirt libvirt-qemu; do groupadd -fr $group; done
    id libvirt-qemu || useradd -rg libvirt-qemu libvirt-qemu
    rm -f /usr/bin/{kvm,qemu-system-i386} /usr/lib/*/libvirt/connection-driver/*_{nodedev,nwfilter,interface,network}.so
    printf 'seccomp_sandbox = 0\\ncgroup_controllers = []\\nstdio_handler = "file"\\n' >>/etc/libvirt/qemu.conf
    echo 'auth_unix_rw = "none"' >>/etc/libvirt/libvirtd.conf; echo 1 >/proc/sys/vm/overcommit_memory; libvirtd -d
    echo '<domain type="qemu"><name>shop</name><memory unit="MiB">16</memory><os><type arch="x86_64">hvm</type></os>
      <features><tcg><tb-cache unit="MiB">8</tb-cache></tcg></features></domain>' >/root/shop.xml
    virsh 'define /root/shop.xml; pool-create-as vm dir --target /mnt/0'
    virsh 'vol-create-as vm ledger 20M; attach-disk shop /mnt/0/ledger vda --config'
    virsh 'vol-create-as vm archive 20M --format qcow2; attach-disk shop /mnt/0/archive vdb --config --subdriver qcow2'
"""


@pytest.fixture(scope="module")
def cluster():
    packages = tuple(cache.lacking("libvirt-daemon-system", "libvirt-clients"))
    with stock(Rig(1, 2, suite=uml.FASTEST, label="cman", packages=packages)) as made:
        yield made


def test_a_write_protected_disk_is_not_mounted_without_locks(cluster):
    cluster.run(1, "blockdev --setro /dev/vda").check()
    for flag in ("", "-r"):
        refused = cluster.run(1, f"ours mount.ocfs2 {flag} /dev/vda /mnt/0")
        assert (refused.code, "without the cluster's locks" in refused.out) == (32, True)
    remedy = (
        "blockdev --setrw /dev/vda && ours mount.ocfs2 -o ro /dev/vda /mnt/0 && ls /sys/kernel/dlm && umount /mnt/0"
    )
    assert cluster.disks[0].uuid in cluster.run(1, remedy).check()


def test_check_names_the_raw_disk_of_a_defined_and_of_a_transient_guest(cluster):
    cluster.mount(1).check()
    for commands in (LIBVIRT, "virsh start shop --paused && virsh undefine shop"):
        cluster.run(1, commands, 600).check()
        said = cluster.run(1, "ours ocfs2_ctl check").out
        assert ("ledger" in said, "archive" in said) == (True, False), said


def test_a_destroyed_inode_shows_in_status_and_check(cluster):
    cluster.mount(1, 1).check()
    block = int(cluster.run(1, "seq 9999 >/mnt/1/file; stat -c %i /mnt/1/file; umount /mnt/1").check())
    cluster.run(1, f"dd if=/dev/zero of=/dev/vdb bs=4096 seek={block} count=1 oflag=direct").check()
    cluster.mount(1, 1).check()
    assert "ocfs2_ctl fsck" not in cluster.run(1, "ours ocfs2_ctl status").out
    cluster.check_kernel_log = lambda: None
    assert cluster.run(1, "cat /mnt/1/file").code
    for command in ("status", "check"):
        cluster.wait(1, f"ours ocfs2_ctl {command} | grep 'ocfs2_ctl fsck'")
