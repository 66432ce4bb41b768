"""A node that needs the module ocfs2_safe_writes and lacks it; and one that gets it under a mount. With systemd."""

import json
import sys

import pytest

from tests.real.vm.lab import safe_writes, uml
from tests.real.vm.lab.machine import SOURCE
from tests.real.vm.lab.site import Systemd
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.scsi.lab import Storage
from tests.support.stock_guests import typed

pytestmark = pytest.mark.apart
CONFIG = "/etc/ocfs2/controld.toml"
WRAP = f"""real=/usr/lib/ocfs2-tools.distrib/sbin; mkdir -p $real; cp /sbin/mount.ocfs2 $real
    sed 's|/usr/lib/ocfs2-controld/bin/python3|{sys.executable}|' {SOURCE}/debian/mount-wrapper >/sbin/mount.ocfs2"""
OPEN = """cd /srv/vm; modprobe loop; truncate -s 1M $1.raw; losetup -f $1.raw
    systemd-run -u $1 -p StandardOutput=append:/srv/vm/$1.log sleep infinity"""
SERVE = """modprobe nfsd; mount -t nfsd nfsd /proc/fs/nfsd; touch /etc/exports /var/lib/nfs/{etab,rmtab}
    exportfs -o rw,fsid=0,no_subtree_check 10.0.0.1:/srv/vm; rpc.nfsd -N 3 1"""
REFUSED = "is not mounted writable, because the module ocfs2_safe_writes"


@pytest.fixture(scope="module")
def cluster():
    parts = {"storage": Storage(), "init": Systemd(), "packages": ("nfs-kernel-server",)}
    with stock(Rig(2, 0, 1, 100, suite=uml.FASTEST, control="nobody", **parts)) as made:
        for node in made.on:
            typed(made, node, f"ocfs2_ctl setup volume --yes --format {made.disks[0].device} /srv/vm")
        yield made


def module_lines(cluster, node):
    lines = json.loads(cluster.run(node, "ocfs2_ctl check --json").out.splitlines()[-1])["lines"]
    return "\n".join(f"{it['grade']} {it['what']}" for it in lines if it["topic"] == "module")


def test_without_the_key_the_module_is_needed_and_the_check_names_the_older_writers(cluster):
    setup = f"ocfs2_ctl setup volume --yes {cluster.disks[0].device} /srv/vm"
    typed(cluster, 2, f"sed -i /safe_writes/d {CONFIG}; {WRAP}; mount -o remount,noatime /srv/vm")
    assert "[safe_writes_missing]" in typed(cluster, 2, "ocfs2_ctl status", fails=True)
    assert module_lines(cluster, 2).startswith("wrong the module ocfs2_safe_writes is not built")
    assert "add --without-safe-writes" in typed(cluster, 2, setup, fails=True)

    typed(cluster, 2, f"set -- early; {OPEN}; {SERVE}")
    safe_writes.load(cluster, 2)
    typed(cluster, 2, f"set -- late; {OPEN}")
    lines = module_lines(cluster, 2)
    assert lines.startswith("fine ocfs2_safe_writes works")
    assert [name for name in ("early.log", "early.raw", "the NFS server") if name not in lines] == []
    assert "late" not in lines

    typed(cluster, 2, "systemctl restart early; losetup -D; losetup -f /srv/vm/early.raw; rpc.nfsd 0; rpc.nfsd -N 3 1")
    assert "safe_writes =" not in typed(cluster, 2, setup)
    assert module_lines(cluster, 2) == "fine ocfs2_safe_writes works"
    typed(cluster, 2, "ocfs2_ctl status --strict; mount -o remount,rw /srv/vm")


def test_a_kernel_without_the_module_is_reported_on_any_node_before_the_reboot(cluster):
    typed(cluster, 1, "ocfs2_ctl ok-to-stop n2")
    typed(cluster, 2, "mkdir -p /boot /lib/modules/99.0-1-amd64; touch /boot/vmlinuz-99.0-1-amd64")
    assert "wrong the module ocfs2_safe_writes is not built for the kernel 99.0-1-amd64" in module_lines(cluster, 2)
    for node in (1, 2):
        assert "linux-headers-99.0-1-amd64" in typed(cluster, node, "ocfs2_ctl ok-to-stop n2", fails=True)
    typed(cluster, 2, "ocfs2_ctl ok-to-stop n1; ocfs2_ctl status; ocfs2_ctl metrics | grep '^ocfs2_degraded 1'")
    assert "linux-headers-99.0-1-amd64" in typed(cluster, 2, "ocfs2_ctl status --strict", fails=True)


def test_no_way_to_mount_gets_write_access_until_the_module_works(cluster):
    disk = cluster.disks[0].device
    typed(cluster, 2, "rpc.nfsd 0; exportfs -ua; losetup -D; systemctl stop early late")
    # The lab installs the product anew at each boot, but not the wrapper.
    unit = "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=sh /etc/ocfs2/wrap"
    (cluster.guests[2].out / "wrap").write_text(WRAP)
    typed(cluster, 2, f"cp /out/wrap /etc/ocfs2; echo '{unit}' >/etc/systemd/system/wrap.service")
    typed(cluster, 2, "sed -i 's/nofail/&,x-systemd.requires=wrap.service/' /etc/fstab")
    cluster.reboot(2)
    cluster.preload(2)
    cluster.wait(2, f"journalctl -u srv-vm.mount | grep '{REFUSED}'")
    cluster.wait(2, "ocfs2_ctl status | grep 'the module ocfs2_safe_writes does not work'")
    status = typed(cluster, 2, "ocfs2_ctl status", fails=True)
    assert ("[safe_writes_missing]" in status, "apt-get install" in status) == (True, True)

    typed(cluster, 2, f"mount --mkdir -o ro {disk} /srv/other; ls /srv/other/early.log")
    for command in ("mount -o remount,rw /srv/other", f"ocfs2_mount -o remount {disk} /srv/other"):
        assert REFUSED in typed(cluster, 2, command, fails=True)
    typed(cluster, 2, "umount /srv/other")
    for command in ("mount /srv/vm", f"mount -t ocfs2 {disk} /srv/other", f"ocfs2_mount {disk} /srv/other"):
        assert REFUSED in typed(cluster, 2, command, fails=True)
    typed(cluster, 1, "touch /srv/vm/goes-on; ocfs2_ctl status --strict")

    safe_writes.load(cluster, 2)
    cluster.wait(2, "ocfs2_ctl status --strict")
    typed(cluster, 2, "rm /srv/vm/goes-on")
    assert cluster.on == [1, 2]


def test_a_mistake_in_the_configuration_and_a_restart_or_a_crash_cost_no_node(cluster):
    daemons = "o2cb_controld ocfs2_controld"
    typed(cluster, 2, f"cp {CONFIG} /run/good; echo 'waiting = 3s' >>{CONFIG}")
    for command in (f"systemctl restart {daemons}", f"systemctl kill -s KILL --kill-whom=main {daemons}"):
        typed(cluster, 2, command)
        cluster.wait(2, f"systemctl is-active {daemons} | grep -cx active | grep 2")
        cluster.wait(1, "ocfs2_ctl status --strict")
        assert "[config_invalid]" in typed(cluster, 2, "ocfs2_ctl status", fails=True)
    typed(cluster, 2, "ocfs2_ctl replace", fails=True)
    typed(cluster, 2, f"touch /srv/vm/goes-on; cp /run/good {CONFIG}; ocfs2_ctl status")


def test_gfs2_is_refused_in_the_same_way_and_needs_only_its_own_module():
    with stock(Rig(1, 0, 1, 300, suite=uml.FASTEST, control="nobody", storage=Storage(), init=Systemd())) as it:
        setup = f"ocfs2_ctl setup volume --yes --cache-survives --format --type gfs2 {it.disks[0].device} /srv/web"
        typed(it, 1, f"{setup}; systemctl stop /srv/web; sed -i /safe_writes/d {CONFIG}")
        assert "add --without-safe-writes" in typed(it, 1, setup, fails=True)
        assert "refuses writable mounts of GFS2" in typed(it, 1, "ocfs2_ctl status", fails=True)
        refused = REFUSED.replace("ocfs2", "gfs2")
        assert refused in typed(it, 1, "mount /srv/web", fails=True)
        assert refused in typed(it, 1, "mount -o ro /srv/web; mount -o remount,rw /srv/web", fails=True)

        typed(it, 1, safe_writes.load_command(it.rig.kind, it.rig.suite, "gfs2"))
        typed(it, 1, "mount -o remount,rw /srv/web; touch /srv/web/file; ocfs2_ctl status")
        assert module_lines(it, 1) == "fine gfs2_safe_writes works"
