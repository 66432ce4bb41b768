"""POSIX locks through an NFS export of a volume. n1 is the server; both nodes are clients, and also use it directly."""

import shlex
import sys

import pytest

from tests.real.vm import plock_scenarios
from tests.real.vm.lab.cache import Unavailable
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import stock
from tests.real.vm.plock_scenarios import Locker

pytestmark = pytest.mark.apart

PACKAGES = ("nfs-kernel-server", "nfs-common", "rpcbind", "libwrap0", "libnfsidmap1")
RPC = """
    set -e; modprobe -a nfsv3 nfsv4; mkdir -p /run/rpcbind /mnt/nfs3 /mnt/nfs4
    grep -q ^_rpc: /etc/passwd || echo _rpc:x:900:65534::/run/rpcbind:/bin/false >>/etc/passwd
    rpcbind; rpc.statd --no-notify
"""
SERVER = """
    set -e; modprobe nfsd; mountpoint -q /proc/fs/nfsd || mount -t nfsd nfsd /proc/fs/nfsd
    echo 0 >/proc/sys/fs/leases-enable; echo 10 >/proc/sys/fs/nfs/nlm_grace_period
    echo '/mnt/0 10.9.0.0/24(rw,fsid=0,no_root_squash,no_subtree_check)' >/etc/exports
    touch /var/lib/nfs/{etab,rmtab}; exportfs -r; rpc.mountd; rpc.nfsd --grace-time 10 --lease-time 30 4
    until grep -q Y /proc/fs/nfsd/v4_end_grace && grep -q Y /proc/fs/lockd/nlm_end_grace; do sleep 1; done
"""
MOUNT = "mount -t nfs -o vers=3 10.9.0.1:/mnt/0 /mnt/nfs3 && mount -t nfs4 10.9.0.1:/ /mnt/nfs4"
READER = """
import fcntl, signal, sys
file = open(sys.argv[1])
fcntl.lockf(file, fcntl.LOCK_SH)
print("locked")
signal.pause()
"""


@pytest.fixture(scope="module")
def cluster():
    try:
        with stock(
            emulated(
                "it describes the lockd of Debian's Linux 6.1", token=10_000, megabytes=128, slots=2, packages=PACKAGES
            )
        ) as cluster:
            plock_scenarios.equip(cluster)
            cluster.each(lambda node: cluster.run(node, RPC).check(), cluster.on)
            cluster.run(1, SERVER).check()
            cluster.each(lambda node: cluster.run(node, MOUNT).check(), cluster.on)
            yield cluster
    except Unavailable as why:
        pytest.skip(str(why))


def exported(file, version):
    return file.replace("/mnt/0", f"/mnt/nfs{version}")


def test_locks_through_nfs_exclude_those_on_another_node(cluster):
    file = plock_scenarios.new_file()
    direct, client = Locker(cluster, 2, file), Locker(cluster, 2, exported(file, 4))
    assert [client("w 0 4"), client("r 4 2"), direct("m 0 8")] == ["ok", "ok", "wwwwrr.."]
    assert [direct("w 3 1"), direct("r 4 1"), direct("w 8 1"), client("w 8 1")] == ["EAGAIN", "ok", "ok", "EAGAIN"]
    assert client("g 8 1").startswith("w 8 1 ")

    direct.waits("W 0 1")
    assert [client("u 0 4"), direct.answer()] == ["ok", "ok"]
    client.send("W 8 1")
    assert direct("m 4 2") == "rr"
    assert not client.news()
    assert [direct("u 8 1"), client.answer(), direct("w 8 1")] == ["ok", "ok", "EAGAIN"]

    direct.waits("W 0 0")
    client.kill()
    assert direct.answer() == "ok"
    direct.kill()


@pytest.mark.parametrize("version", [3, 4])
def test_two_clients_never_get_the_same_exclusive_lock(cluster, version):
    """With NFSv3, Linux 6.1 takes lockd's pid for the owner of each lock, so the daemon refuses them all."""
    file = exported(plock_scenarios.new_file(), version)
    first, second = (Locker(cluster, node, file) for node in cluster.on)
    answers = [first("w 0 1"), second("w 0 1")]
    if version == 3:
        assert "ok" not in answers
        cluster.until("the log says why", lambda: "NFSv3" in str(cluster.lines(1, "ocfs2_controld", "note")))
    else:
        assert answers == ["ok", "EAGAIN"]
    first.kill()
    second.kill()


@pytest.mark.parametrize(("leases", "outcome"), [(0, "EAGAIN"), (1, "ok")])
def test_an_nfs4_delegation_hides_a_read_lock_from_the_other_nodes(cluster, leases, outcome):
    """The reason why the manual turns leases off on an NFS server."""
    file = plock_scenarios.new_file()
    cluster.run(1, f"echo {leases} >/proc/sys/fs/leases-enable; echo text >{file}").check()
    try:
        reader = cluster.begin(2, shlex.join((sys.executable, "-ISuc", READER, exported(file, 4))), f"reader{leases}")
        cluster.until("the reader has its lock", lambda: reader.exists() and "locked" in reader.read_text())
        writer = Locker(cluster, 2, file)
        assert writer("w 0 1") == outcome
        writer.kill()
    finally:
        cluster.run(2, "pkill -f LOCK_S[H]")
        cluster.run(1, "echo 0 >/proc/sys/fs/leases-enable").check()
