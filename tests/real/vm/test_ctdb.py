"""Samba on CTDB, which elects its leader by a POSIX lock on the volume."""

import shlex

import pytest

from tests.real.vm.lab import cache, uml
from tests.real.vm.lab.stock import DLM, Rig
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
FILES = {
    "/etc/ctdb/nodes": "10.9.0.1\n10.9.0.2",
    "/etc/ctdb/ctdb.conf": """
[logging]
location = file:/out/ctdb.log
[cluster]
cluster lock = /mnt/0/lock
[legacy]
realtime scheduling = false
""",
    "/etc/samba/smb.conf": """
[global]
clustering = yes
netbios name = files
map to guest = bad user
load printers = no
log file = /out/smb.log
vfs objects = fileid
fileid:algorithm = fsid
[share]
path = /mnt/0/share
guest ok = yes
read only = no
""",
}
HEALTHY = "ctdb nodestatus && ctdb status | grep NORMAL"
SMB = "smbclient -N //127.0.0.1/share -c"


def test_the_leader_outlasts_an_update_and_is_replaced_after_its_failure(boot):
    packages = cache.lacking("ctdb", "samba", "samba-vfs-modules", "smbclient")
    cluster = boot(Rig(suite=uml.FASTEST, packages=tuple(packages)))
    cluster.mount_all()
    typed(cluster, 1, "mkdir -m 777 /mnt/0/share; touch /mnt/0/lock")
    everywhere(cluster, "mkdir -p /{etc,run}/{ctdb,samba} /var/lib/{ctdb/{volatile,persistent,state},samba/private}")
    for path, text in FILES.items():
        everywhere(cluster, f"echo {shlex.quote(text)} >{path}")
    everywhere(cluster, "ctdbd")
    cluster.each(lambda node: cluster.wait(node, HEALTHY), cluster.on)
    everywhere(cluster, "smbd")
    cluster.each(lambda node: cluster.wait(node, f"{SMB} ls"), cluster.on)
    leader = int(typed(cluster, 1, "ctdb leader")) + 1
    other, before = 3 - leader, everywhere(cluster, "ctdb status | grep -E 'Generation|Leader'")

    for daemon in DLM.daemons:
        cluster.stop(leader, daemon, "USR1")
        cluster.start(leader, daemon, anew=True)
    typed(cluster, leader, f"{SMB} 'put /etc/passwd before'; sync")
    assert everywhere(cluster, "ctdb status | grep -E 'Generation|Leader'") == before

    cluster.power_off(leader)
    cluster.wait(other, f"ctdb leader | grep -x {other - 1} && {HEALTHY}")
    typed(cluster, other, f"{SMB} 'get before /run/copy; put /run/copy after'; cmp /etc/passwd /mnt/0/share/after")
