"""The rows of the first table in docs/images.md: containers, databases and an NFS export, through power losses."""

import re
import shlex
from pathlib import Path

import pytest

from tests.real.vm.images.database_client import POSTGRES
from tests.real.vm.images.failover import entries, failover
from tests.real.vm.lab import cache
from tests.support.manual import DOCS

pytestmark = pytest.mark.apart
CLIENT = f"/usr/bin/python3 -B {Path(__file__).with_name('database_client.py')}"
PREPARE = "cd /; chmod 1777 /dev/shm; install -d -o nobody -m 700 /run/db /srv/vm/db"
CONTAINER = """modprobe loop; mount --mkdir -o loop /srv/vm/ct.raw /run/ct; cd /run/ct
    md5sum file-* | sed 's/^/HAS /'; echo LISTED
    while name=file-$(date +%s%N); head -c $((RANDOM * 9)) /dev/urandom | tee scratch >$name && sync $name .; do
        echo "SAVED $(md5sum $name)"; ((RANDOM % 9)) || fstrim .
    done"""


def losses(cluster, create, program, writes, rounds=2):
    """Yield, after each power loss, how many of its acknowledged writes a program no longer has."""
    cluster.shell(f"{PREPARE}; {create}; sync")
    saved = set()
    for life in range(rounds + 1):
        script = f"trap 'echo FAILED' EXIT; set -e; {PREPARE}; {program}"
        ledger = cluster.begin(cluster.active, shlex.join(("bash", "-c", script)), "ledger")
        cluster.await_lines(ledger, "LISTED")
        if life:
            lost = len(saved - entries(ledger, "HAS"))
            print(f"loss {life}: {lost} of {len(saved)} lost", flush=True)
            yield lost
        if life < rounds:
            cluster.await_lines(ledger, "SAVED", writes * (life + 1))
            cluster.lose_power(returns=life + 1 < rounds)
            saved |= entries(ledger, "SAVED")


def served(server, kind):
    return f"({server} &>/out/server.output || echo FAILED) & {CLIENT} {kind}"


def mariadb(cluster, settings):
    tree = cache.with_dependencies("trixie", "mariadb-server", "mariadb-client")
    server = f"{cache.command_in(tree, '../sbin/mariadbd')} --no-defaults --user=root --basedir={tree}/usr"
    server += "".join(f" --{it}" for it in ("skip-networking", "datadir=/srv/vm/db", *settings))
    program = served(f"{server} --socket=/run/db/socket --skip-grant-tables", "mariadb")
    return losses(cluster, f"echo 'create database mysql;' | {server} --bootstrap", program, 200)


def test_a_container_keeps_its_files():
    """Its disk is as Proxmox VE makes it: ext4 with MMP, in a raw image on a buffered loop device."""
    with failover() as cluster:
        assert not any(losses(cluster, "mkfs.ext4 -qF -O mmp /srv/vm/ct.raw 1G", CONTAINER, 40))


def test_postgresql_keeps_its_commits():
    with failover("postgresql", "python3-psycopg2") as cluster:
        program = served(f"{POSTGRES}/postgres -D /srv/vm/db -k /run/db -h ''", "postgres")
        assert not any(losses(cluster, f"{POSTGRES}/initdb -k --no-locale /srv/vm/db", program, 200))


def test_sqlite_keeps_its_commits():
    with failover() as cluster:
        assert not any(losses(cluster, "true", f"{CLIENT} sqlite", 200))


def test_mariadb_keeps_its_commits_with_the_settings_of_the_manual():
    settings = re.findall(r"`(innodb_\w+=ON)`", (DOCS / "images.md").read_text())
    with failover("python3-pymysql") as cluster:
        assert not any(mariadb(cluster, settings))


def test_mariadb_loses_commits_with_its_defaults():
    with failover("python3-pymysql") as cluster:
        assert any(mariadb(cluster, ())), "the kernel may have been repaired"


def test_an_nfs_export_loses_a_file_that_its_client_has_fsynced():
    with failover("nfs-kernel-server") as cluster:
        cluster.shell("""umount /srv/vm; mount -o barrier=1,commit=600 /dev/vda /srv/vm  # for a slow host
            modprobe nfsd; mountpoint -q /proc/fs/nfsd || mount -t nfsd nfsd /proc/fs/nfsd
            echo 0 >/proc/sys/fs/leases-enable; touch /var/lib/nfs/{etab,rmtab}
            echo '/srv/vm 10.9.0.2(rw,sync,fsid=0,no_root_squash,no_subtree_check)' >/etc/exports
            exportfs -r; rpc.mountd -N 3; rpc.nfsd -N 3 --grace-time 10 2""")
        save = """set -e; modprobe nfsv4; mount --mkdir -t nfs4 10.9.0.1:/ /run/nfs
            dd if=/bin/dash of=/run/nfs/new bs=8k count=1 conv=fsync; mv /run/nfs/{new,saved}; sync /run/nfs"""
        cluster.run(2, save).check()
        cluster.lose_power(returns=False)
        assert cluster.shell("ls /srv/vm").split() == ["lost+found"], "the kernel may have been repaired"
