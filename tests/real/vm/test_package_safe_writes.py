"""A machine that gets the README's three commands and nothing else: the real package, DKMS, and the kernel's probes.

It reaches no mirror, so it has what those commands would fetch. The tests share it, and run in order.
"""

import os
import re
from contextlib import closing
from pathlib import Path

import pytest

from tests.package.chroot import built
from tests.real.vm.lab import bare, kernel
from tests.real.vm.lab.pair import run
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.system import PATIENCE, System
from tests.real.vm.scsi.lab import Storage, of_storage_page
from tests.real.vm.scsi.lio_setup import IQN
from tests.support.manual import ROOT, blocks, corosync_key

pytestmark = pytest.mark.apart
SUITE, COMMITS = "trixie", 60
COROSYNC = """totem {\nversion: 2\ncluster_name: prod\ntoken: 30000\n}\nquorum {\nprovider: corosync_votequorum\n}
nodelist {\nnode {\nnodeid: 1\nname: n1\nring0_addr: 10.0.0.1\n}\n}\n"""
MARIADB = "/usr/sbin/mariadbd --no-defaults --user=root --skip-networking --datadir=/srv/vm/db"
SERVE = f"mkdir -p /run/db; systemd-run -u db {MARIADB} --socket=/run/db/socket --skip-grant-tables"
CLIENT = "python3 /root/client.py mariadb 2>/dev/null"
SWITCH = "/sys/kernel/debug/kprobes/enabled"


@pytest.fixture(scope="module")
def machine():
    storage, package = Storage(), built(SUITE)
    packages = (*bare.packages(SUITE), "dkms", f"linux-headers-{kernel.fetch(SUITE).release}")
    packages += ("mariadb-server-core", "python3-pymysql")
    card = "auto {0}\niface {0} inet static\n  address {1}/24\n"
    files = {
        f"/root/{package.name}": package.read_bytes(),
        "/root/client.py": (Path(__file__).with_name("images") / "database_client.py").read_text(),
        "/etc/corosync/corosync.conf": COROSYNC,
        "/etc/corosync/authkey": corosync_key(),
        "/etc/network/interfaces": card.format("eth0", "10.0.0.1") + card.format("eth1", "10.8.1.1"),
        "/etc/iscsi/initiatorname.iscsi": f"InitiatorName={IQN}:n1\n",
    }
    with VmLab.up(switch=True) as lab:
        os.truncate(lab.disk, 400 << 20)
        with (
            closing(storage.serve(lab, [lab.disk])) as target,
            System(lab, 1, SUITE, packages, attach=target.attach) as node,
        ):
            node.boot(files)
            node.until("sleep 2; systemctl is-active multi-user.target")
            run(node, of_storage_page("iscsi"))
            node.until(f"sleep 1; test -b {bare.LUN}")
            yield node


def test_mariadb_with_its_defaults_keeps_every_commit_through_a_power_loss(machine):
    [commands] = (body for _, body in blocks(ROOT / "README.md") if "setup volume" in body)
    install, fence, volume = (line.partition("#")[0].replace("DISK", bare.LUN) for line in commands.splitlines())
    for command, limit in (
        (f"{install} -y -o Dpkg::Use-Pty=0", 5 * PATIENCE),  # an emulated processor compiles both modules
        (f"{fence} --yes", PATIENCE),
        (f"{volume} --format --yes", PATIENCE),
    ):
        done = machine.run(f"cd /root; {command}", limit)
        print(f"# {command}\n{done.check()}[{done.seconds:.0f} s]", flush=True)
    assert "ocfs2_safe_writes works" in done.out

    run(machine, f"mkdir /srv/vm/db; echo 'create database mysql;' | {MARIADB} --bootstrap; sync; {SERVE}")
    saved = re.findall(r"SAVED (\d+)", run(machine, f"{CLIENT} | grep -m {COMMITS} SAVED"))
    machine.crash()
    machine.boot()
    machine.until("sleep 5; mountpoint /srv/vm")
    kept = re.findall(r"HAS (\d+)", run(machine, f"{SERVE}; {CLIENT} | sed /LISTED/q; systemctl stop db"))
    assert (len(saved), set(saved) - set(kept)) == (COMMITS, set())
    assert "Inserted module 'ocfs2_safe_writes'" in run(machine, "journalctl -b -t systemd-modules-load")


def test_with_the_probes_switched_off_the_volume_stays_but_is_not_made_writable_again(machine):
    run(
        machine, f"echo 0 >{SWITCH}; mount -o remount,noatime /srv/vm; touch /srv/vm/stays; mount -o remount,ro /srv/vm"
    )
    for command in ("mount -o remount,rw /srv/vm", "ocfs2_ctl status"):
        done = machine.run(command, PATIENCE)
        assert (done.code != 0, "probes are switched off" in done.out) == (True, True), done.out
    run(machine, f"echo 1 >{SWITCH}; mount -o remount,rw /srv/vm; rm /srv/vm/stays")
