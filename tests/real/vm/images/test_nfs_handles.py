"""A fault of recent kernels, which our module cures: a client of NFS makes a healthy OCFS2 volume read-only.

No cluster takes part. docs/internals/ocfs2-faults.md has the cause.
"""

import shlex

import pytest

from libo2cb.volumes import profile
from tests.real.vm.lab import cache, safe_writes, uml
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import Rig, stock

pytestmark = pytest.mark.apart

MEGABYTES = 600
LAYOUT = shlex.join(profile.layout(MEGABYTES << 20, 2, small_files=False))
EXPORT = f"""set -e; mkfs.ocfs2 -qF -M local {LAYOUT} /dev/vda; mount -t ocfs2 -o heartbeat=none /dev/vda /mnt/0
    mkdir -p /mnt/0/upper/lower; touch /mnt/0/{{upper/lower,lost+found}}/file
    modprobe -a nfsd nfsv4; mount -t nfsd nfsd /proc/fs/nfsd
    echo 0 >/proc/sys/fs/leases-enable  # a delegation would keep a folder in the cache
    ip link set lo up; touch /etc/exports /var/lib/nfs/etab /var/lib/nfs/rmtab
    exportfs -o rw,sync,fsid=0,no_root_squash,no_subtree_check 127.0.0.1:${{EXPORTED:-/mnt/0}}
    rpc.mountd -N 3 &>/dev/null; rpc.nfsd -N 3 --grace-time 10 2
    mount --mkdir -t nfs4 -o noac 127.0.0.1:/ /run/nfs"""


def list_uncached(cluster, folder, meanwhile="true"):
    """The client has opened a folder that the server no longer has in its cache, as after a reboot."""
    forget = "sync; for _ in 1 2 3; do echo 3 >/proc/sys/vm/drop_caches; done"
    return cluster.run(1, f"exec 7</run/nfs/{folder}; {forget}; {meanwhile}; ls /proc/self/fd/7/").out.split()


def rig(suite, real_kprobes=False):
    fields = {"nodes": 1, "volumes": 0, "blank": 1, "suite": suite, "control": "nobody", "megabytes": MEGABYTES}
    fields["packages"] = tuple(cache.lacking("nfs-kernel-server"))
    return emulated("real kprobes", **fields) if real_kprobes else Rig(**fields)


def test_without_the_module_the_volume_stops():
    with stock(rig(uml.STABLE)) as cluster:
        cluster.run(1, EXPORT).check()
        list_uncached(cluster, "upper")
        said = cluster.run(1, "touch /mnt/0/new; dmesg").out
        cluster.power_off_unchecked(1)
    assert "but physical max of" in said, "the kernel may have been repaired"
    assert "Read-only file system" in said


def test_without_the_module_a_folder_can_be_exported():
    with stock(rig(uml.STABLE)) as cluster:
        cluster.run(1, f"EXPORTED=/mnt/0/upper; {EXPORT}").check()
        assert list_uncached(cluster, "lower") == ["file"]
        cluster.run(1, "touch /mnt/0/new").check()


@pytest.mark.parametrize(
    ("suite", "real_kprobes"), [(uml.FASTEST, False), ("trixie", True)], ids=["newest-uml", "6.12-qemu"]
)
def test_with_the_module_the_client_finds_its_folders(suite, real_kprobes):
    """The module is loaded so late that the client's handle is the first that it sees of the volume."""
    chosen = rig(suite, real_kprobes)
    load = safe_writes.load_command(chosen.kind, suite)
    with stock(chosen) as cluster:
        cluster.run(1, EXPORT, 300).check()
        assert list_uncached(cluster, "upper", meanwhile=load) == ["lower"]
        assert list_uncached(cluster, "upper/lower") == ["file"]
        assert list_uncached(cluster, "lost+found") == ["file"]
        assert "Stale file handle" in " ".join(list_uncached(cluster, "upper/lower", "rm -r /mnt/0/upper"))
        cluster.run(1, "touch /mnt/0/new").check()
