"""A fault of recent kernels: a client of NFS makes a healthy OCFS2 volume read-only.

Neither a cluster nor our module takes part. docs/internals/ocfs2-faults.md has the cause.
"""

import shlex

import pytest

from libo2cb.volumes import profile
from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart

MEGABYTES = 600
SCRIPT = """set -e; mkfs.ocfs2 -qF -M local {layout} /dev/vda; mount -t ocfs2 -o heartbeat=none /dev/vda /mnt/0
    mkdir -p {exported}/folder; modprobe -a nfsd nfsv4; mount -t nfsd nfsd /proc/fs/nfsd
    echo 0 >/proc/sys/fs/leases-enable  # a delegation would keep the folder in the cache
    ip link set lo up; touch /etc/exports /var/lib/nfs/etab /var/lib/nfs/rmtab
    exportfs -o rw,sync,fsid=0,no_root_squash,no_subtree_check 127.0.0.1:{exported}
    rpc.mountd -N 3 &>/dev/null; rpc.nfsd -N 3 --grace-time 10 2
    mount --mkdir -t nfs4 -o noac 127.0.0.1:/ /run/nfs; cd /run/nfs/folder
    sync; for _ in 1 2 3; do echo 3 >/proc/sys/vm/drop_caches; done
    ls || true; touch /mnt/0/new && echo writable; dmesg"""
"""The client is in a folder that the server no longer has in its cache, as after a reboot."""


@pytest.mark.parametrize("suite", [uml.STABLE, uml.FASTEST])
@pytest.mark.parametrize(("exported", "stops"), [("/mnt/0", True), ("/mnt/0/export", False)], ids=["root", "folder"])
def test_only_an_export_of_its_root_stops_the_volume(suite, exported, stops):
    layout = shlex.join(profile.layout(MEGABYTES << 20, 2, small_files=False))
    packages = tuple(cache.lacking("nfs-kernel-server"))
    with stock(Rig(1, 0, 1, suite=suite, control="nobody", megabytes=MEGABYTES, packages=packages)) as cluster:
        said = cluster.run(1, SCRIPT.format(layout=layout, exported=exported)).check()
        cluster.power_off(1)
        cluster.lives.pop().close()  # its kernel may have complained
    assert ("but physical max of" in said) == stops
    assert ("writable" in said.splitlines()) != stops
