"""Shell commands that run a database or an NFS server on /srv/vm."""

from collections.abc import Iterable
from pathlib import Path
from typing import Final

from tests.real.vm.images.failover import mariadb_server

CLIENT: Final = f"/usr/bin/python3 -B {Path(__file__).with_name('database_client.py')}"
PREPARE: Final = "cd /; chmod 1777 /dev/shm; install -d -o nobody -m 700 /run/db /srv/vm/db"
NFS_SERVER: Final = """modprobe nfsd; mountpoint -q /proc/fs/nfsd || mount -t nfsd nfsd /proc/fs/nfsd
    touch /var/lib/nfs/{etab,rmtab}
    echo '/srv/vm 10.9.0.2(rw,sync,fsid=0,no_root_squash,no_subtree_check)' >/etc/exports
    exportfs -r; rpc.mountd -N 3; rpc.nfsd -N 3 --grace-time 10 2"""


def served(server: str, kind: str) -> str:
    """A server and its client of database_client.py."""
    return f"({server} &>/out/server.output || echo FAILED) & {CLIENT} {kind}"


def mariadb(settings: Iterable[str] = ()) -> tuple[str, str]:
    """The command that creates a database, and the one that serves and uses it."""
    server = mariadb_server("/srv/vm/db", *settings)
    create = f"echo 'create database mysql;' | {server} --bootstrap"
    return create, served(f"{server} --socket=/run/db/socket --skip-grant-tables", "mariadb")
