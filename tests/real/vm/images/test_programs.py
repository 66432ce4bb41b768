"""The rows of the first table in docs/images.md: containers, databases and an NFS export, through power losses."""

import re
import shlex

import pytest

from tests.real.vm.images.database_client import POSTGRES
from tests.real.vm.images.failover import entries, failover
from tests.real.vm.images.programs import CLIENT, NFS_SERVER, PREPARE, mariadb, served
from tests.support.manual import DOCS

pytestmark = pytest.mark.apart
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
        assert not any(losses(cluster, *mariadb(settings), 200))


def test_mariadb_loses_commits_with_its_defaults():
    with failover("python3-pymysql") as cluster:
        assert any(losses(cluster, *mariadb(), 200)), "the kernel may have been repaired"


def test_an_nfs_export_loses_a_file_that_its_client_has_fsynced():
    with failover("nfs-kernel-server") as cluster:
        cluster.shell("umount /srv/vm; mount -o barrier=1,commit=600 /dev/vda /srv/vm")  # for a slow host
        cluster.shell(NFS_SERVER)
        save = """set -e; modprobe nfsv4; mount --mkdir -t nfs4 10.9.0.1:/ /run/nfs
            dd if=/bin/dash of=/run/nfs/new bs=8k count=1 conv=fsync; mv /run/nfs/{new,saved}; sync /run/nfs"""
        cluster.run(2, save).check()
        cluster.lose_power(returns=False)
        assert cluster.shell("ls /srv/vm").split() == ["lost+found"], "the kernel may have been repaired"
