"""An NFS server whose disk refuses a commit, as after a fence at the storage, does not acknowledge the new name."""

import pytest

from tests.real.vm.images.programs import NFS_SERVER
from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart

VOLUME = """set -e; export DM_DISABLE_UDEV=1; modprobe dm_mod
    dmsetup create lun --table "0 $(blockdev --getsz /dev/vda) linear /dev/vda 0"; dmsetup mknodes
    mkfs.ocfs2 -qF -M local -J size=16M /dev/mapper/lun; mount --mkdir -o commit=600 /dev/mapper/lun /srv/vm"""
REFUSE = """set -e; export DM_DISABLE_UDEV=1; sync
    dmsetup reload lun --table "0 $(blockdev --getsz /dev/vda) error"; dmsetup resume --nolockfs lun"""


@pytest.mark.parametrize("suite", [uml.STABLE, uml.FASTEST])
def test_a_failed_commit_is_an_error_for_the_client(suite):
    packages = (*cache.lacking("nfs-kernel-server"), "dmsetup")
    with stock(Rig(2, 0, 1, suite=suite, packages=packages)) as cluster:
        safe_writes.load(cluster, 1)
        cluster.run(1, f"{VOLUME}; {NFS_SERVER}").check()
        cluster.run(2, "modprobe nfsv4; mount --mkdir -t nfs4 10.9.0.1:/ /run/nfs; mkdir /run/nfs/{a,b}", 100).check()
        cluster.run(1, REFUSE).check()
        assert "Input/output error" in cluster.run(2, "mv /run/nfs/{a,c}").out
