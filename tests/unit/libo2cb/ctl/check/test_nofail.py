"""The mounts that would make an ordering cycle in the boot of Proxmox VE."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from libo2cb.ctl.check.entries import check_nofail
from libo2cb.volumes import fstab
from libo2cb.volumes.mount_units import MountUnits

ROOT = Path(__file__).parents[5]
GENERATOR = Path("/lib/systemd/system-generators/systemd-fstab-generator")
CLUSTER = "_netdev,x-systemd.requires=ocfs2-cluster.service"
GOOD = f"/dev/sdb /srv/vm ocfs2 {CLUSTER},nofail 0 0\n"
TABLES = {
    "with the option": (GOOD, []),
    "OCFS2": (f"/dev/sdb /srv/vm ocfs2 {CLUSTER} 0 0\n", [1]),
    "ext4 on shared LVM": ("/dev/vg/lv /srv/db ext4 _netdev,x-systemd.requires=ocfs2-lvm@vg.service 0 0\n", [1]),
    "a bind mount": (f"/srv/vm/iso /srv/iso none bind,_netdev 0 0\n{GOOD}", [1]),
    "a mount inside": (f"{GOOD}host:/x /srv/vm/x nfs defaults 0 0\n", [2]),
    "an image on it": (f"{GOOD}/srv/vm/a.iso /srv/iso iso9660 loop,_netdev 0 0\n", [2]),
    "one that requires it": (f"{GOOD}host:/x /srv/x nfs x-systemd.requires-mounts-for=/srv/vm/a 0 0\n", [2]),
    "by hand": (f"/dev/sdb /srv/vm ocfs2 {CLUSTER},noauto 0 0\n", []),
    "others": (f"{GOOD}host:/x /srv/x nfs defaults 0 0\n", []),
}


@pytest.mark.parametrize(("text", "wrong"), TABLES.values(), ids=TABLES)
def test_each_mount_that_waits_for_the_cluster_needs_nofail(text, wrong):
    lines = list(check_nofail(fstab.parse(text)))
    assert [line.what.partition(":")[0] for line in lines] == [f"/etc/fstab line {it}" for it in wrong]
    assert all(line.grade == "wrong" and "add nofail to its options" in line.do for line in lines)


def test_so_does_a_mount_unit(tmp_path):
    units = tmp_path / "etc/systemd/system"
    (units / "remote-fs.target.wants").mkdir(parents=True)
    needs = "Requires=ocfs2-cluster.service\nAfter=ocfs2-cluster.service"
    (units / "srv-vm.mount").write_text(f"[Unit]\n{needs}\n[Mount]\nWhat=/dev/sdb\nWhere=/srv/vm\nType=ocfs2\n")
    (units / "remote-fs.target.wants/srv-vm.mount").symlink_to("../srv-vm.mount")
    (line,) = check_nofail(MountUnits(tmp_path).in_force([]))
    assert "add nofail to Options=" in line.do


@pytest.mark.long
@pytest.mark.skipif(
    not (GENERATOR.exists() and shutil.which("systemd-analyze") and shutil.which("corosync")),
    reason="systemd or corosync is not installed",
)
@pytest.mark.parametrize(("text", "wrong"), TABLES.values(), ids=TABLES)
def test_systemd_finds_a_cycle_in_exactly_those_tables(tmp_path, text, wrong):
    """The two services have the order of Proxmox VE's, and nothing else."""
    (tmp_path / "fstab").write_text(text)
    subprocess.run((GENERATOR, *[tmp_path] * 3), env={"SYSTEMD_FSTAB": f"{tmp_path}/fstab"}, check=False)
    order = {"rrdcached": "After=remote-fs.target", "pve-cluster": "After=rrdcached.service\nBefore=corosync.service"}
    for name, lines in order.items():
        (tmp_path / f"{name}.service").write_text(f"[Unit]\n{lines}\n[Service]\nExecStart=/bin/true\n")
    (tmp_path / "boot.target").write_text("[Unit]\nWants=remote-fs.target rrdcached.service pve-cluster.service\n")
    path = f"{tmp_path}:{ROOT}/libo2cb/system/units:{ROOT}/libo2cb/daemon/units:/lib/systemd/system"
    command, environ = (
        ("systemd-analyze", "verify", "--man=no", "boot.target"),
        os.environ | {"SYSTEMD_UNIT_PATH": path},
    )
    said = subprocess.run(command, env=environ, capture_output=True, text=True, check=False).stderr
    assert ("ordering cycle" in said) == bool(wrong), said
