"""OCFS2's module where two nodes meet: a truncation beside a direct write, and the NFS server's delegations."""

import shlex

import pytest

from libo2cb.volumes import profile
from tests.real.vm.images.failover import failover
from tests.real.vm.images.programs import NFS_SERVER
from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart

MEGABYTES = 600
LAYOUT = shlex.join(profile.layout(MEGABYTES << 20, 2, small_files=False))
SLOW_FIRST_BLOCK = rf"""set -e; export DM_DISABLE_UDEV=1; modprobe dm_delay
    mkfs.ocfs2 -qF {LAYOUT} --cluster-stack=pcmk --cluster-name={NAME} /dev/vda
    mount --mkdir -t ocfs2 /dev/vda /srv/vm
    head -c 64K /dev/urandom >/srv/vm/file; truncate -s 1M /srv/vm/file; umount /srv/vm
    at=$(($(debugfs.ocfs2 -R 'bmap /file 0' /dev/vda) * 8)); size=$(blockdev --getsz /dev/vda)
    printf '%s\n' "0 $at linear /dev/vda 0" "$at 8 delay /dev/vda $at 12000 /dev/vda $at 5000 /dev/vda $at 0" \
        "$((at + 8)) $((size - at - 8)) linear /dev/vda $((at + 8))" | dmsetup create lun
    dmsetup mknodes; mount -t ocfs2 -o barrier=1 /dev/mapper/lun /srv/vm"""
"""The file's first block takes 12 s to read, and 5 s to write. So a read holds the writer up after its write."""
WRITE_AND_READ = """
    (dd if=/dev/zero of=/srv/vm/file bs=128k count=1 oflag=direct conv=notrunc; touch /run/written) &>/dev/null &
    until dmsetup status lun | grep -q 'delay 0 1'; do sleep 0.1; done
    head -c 1 /srv/vm/file &>/dev/null &
    until dmsetup status lun | grep -q 'delay 1'; do sleep 0.1; done"""


def test_a_truncation_by_another_node_during_a_first_write_stops_no_volume():
    """The node may learn the new size before the write returns. It must not extend the file in memory only."""
    with stock(Rig(2, 0, 1, MEGABYTES, suite=uml.FASTEST, packages=("dmsetup",))) as cluster:
        cluster.run(1, SLOW_FIRST_BLOCK).check()
        cluster.run(2, "mount --mkdir -t ocfs2 -o barrier=1 /dev/vda /srv/vm").check()
        safe_writes.load(cluster, 1, 2)
        cluster.run(1, WRITE_AND_READ).check()
        cluster.run(2, "truncate -s 0 /srv/vm/file").check()
        cluster.wait(1, "test -e /run/written")
        sizes = [cluster.run(node, "stat -c %s /srv/vm/file").check() for node in (1, 2)]
        assert sizes[0] == sizes[1]
        cluster.run(1, "truncate -s 0 /srv/vm/file && touch /srv/vm/other").check()
        assert "inconsistent i_size" not in cluster.run(1, "dmesg").check()


def test_an_nfs_client_sees_what_another_node_has_changed():
    """n2 is both the client and that node. The server has its defaults, so it would delegate files and directories."""
    use = """set -e; modprobe nfsv4; mount --mkdir -t nfs4 10.9.0.1:/ /run/nfs; cd /run/nfs/inbox
        for turn in 1 2 3; do cat list; touch own; ls -l; rm own; sleep 1; ls -l; done"""
    with failover("nfs-kernel-server") as cluster:
        safe_writes.load(cluster, 1, 2)
        cluster.shell(f"mkdir /srv/vm/inbox; echo first >/srv/vm/inbox/list; {NFS_SERVER}")
        cluster.wait(1, "grep -q Y /proc/fs/nfsd/v4_end_grace")
        cluster.run(2, use).check()
        assert "DELEG" not in cluster.shell("cat /proc/locks")

        cluster.run(2, "cd /srv/vm/inbox; echo second >>list; touch new; sync list .").check()
        assert cluster.run(2, "cat /run/nfs/inbox/list").check().split() == ["first", "second"]
        assert cluster.run(2, "ls /run/nfs/inbox").check().split() == ["list", "new"]
        cluster.each(cluster.power_off, cluster.on)
