"""The five commands of docs/o2cb.md on a running classic cluster of two Debians with systemd; then a reboot.

They run in QEMU, because the engine reads debugfs.
"""

import os
import re
import struct
import time

import pytest

from tests.real.vm.lab import cache, debian, pair
from tests.real.vm.lab.pair import both, run
from tests.real.vm.lab.system import System
from tests.real.vm.o2cb.systemd import ON_LVM, installed
from tests.support.manual import typed
from tests.support.systemd_guests import MOUNT, O2CB, OCFS2, POINT, stays_mounted

pytestmark = pytest.mark.apart
PACKAGES = pair.PACKAGES[debian.SUITE]
OLD, CONTROL, GROUP = "/dev/vdb1", "/dev/vdb2", "/dev/vdb3"
STEP_SECONDS = 200
SECTORS = 256 << 11
SMALL = "-q -b 4096 -C 4096 -N 2 -J size=4M --cluster-stack=o2cb --cluster-name=prod"
NODES = "".join(
    f"node:\n\tname = n{n}\n\tcluster = prod\n\tnumber = {n - 1}\n\tip_address = 10.0.0.{n}\n\tip_port = 7777\n\n"
    for n in (1, 2)
)
CLASSIC = {
    "/etc/ocfs2/cluster.conf": f"cluster:\n\tname = prod\n\theartbeat_mode = local\n\tnode_count = 2\n\n{NODES}",
    "/etc/default/o2cb": "O2CB_ENABLED=true\nO2CB_BOOTCLUSTER=prod\n",
    "/etc/fstab": f"{OLD} {POINT} ocfs2 _netdev 0 0\n",
    f"{POINT}/.keep": "",
    **{f"/etc/systemd/system/corosync{part}.service": "" for part in ("", "-qdevice", "-qnetd")},
}
DB = f"/dev/vg/db /srv/db ocfs2 {ON_LVM} 0 0"


def commands():
    """The manual's commands, each with whether it is for every node."""
    lines = [line.replace("/dev/sdb", CONTROL).replace("/dev/sdc", GROUP).partition("#") for line in typed("o2cb")]
    return [(command.strip(), "every" in where) for command, _, where in lines]


def partition(disk, scratch):
    """Three partitions of 256 MiB, the first with a classic volume."""
    scratch.touch()
    os.truncate(scratch, SECTORS << 9)
    cache.run("mkfs.ocfs2", "-F", *SMALL.split(), str(scratch))
    os.truncate(disk, (3 * SECTORS + 2048) << 9)
    table = b"".join(struct.pack("<4xB3xII", 0x83, 2048 + index * SECTORS, SECTORS) for index in range(3))
    with disk.open("r+b") as file:
        file.write((bytes(446) + table).ljust(510, b"\0") + b"\x55\xaa")
    cache.run("dd", f"if={scratch}", f"of={disk}", "bs=1M", "seek=1", "conv=notrunc,sparse")


def test_five_commands_give_a_classic_cluster_a_shared_volume_group(vms, tmp_path):
    def step(node, command):
        done = node.run(f"set -e; {command}", STEP_SECONDS)
        print(f"{time.monotonic() - begin:4.0f} s  {node.name}# {command}\n{done.out}", flush=True)
        assert done.code == 0, run(node, "journalctl -b -n 100 -o short-monotonic; systemctl list-jobs")
        return done.out

    _, mkfs, setup, vgcreate, start = commands()
    tree, begin = installed(PACKAGES), time.monotonic()
    vms.empty_disk()
    partition(vms.disk, tmp_path / "volume")
    with System(vms, 1, packages=PACKAGES) as n1, System(vms, 2, packages=PACKAGES) as n2:
        for node in (n1, n2):
            node.boot(CLASSIC, tree)
        both((n1, n2), lambda node: node.until(f"sleep 1; findmnt {POINT} && systemctl is-active multi-user.target"))
        with stays_mounted(n1), stays_mounted(n2):
            for command, everywhere in (mkfs, (f"{setup[0]} --yes", setup[1]), vgcreate, start):
                for node in (n1, n2) if everywhere else (n1,):
                    step(node, command)
        assert "vg" in step(n2, "vgs --noheadings -o vg_name --select vg_shared=1")

        step(n1, f"lvcreate -an -L 64M -n db vg; lvchange -asy vg/db; mkfs.ocfs2 {SMALL} /dev/vg/db")
        step(n2, f"echo {DB} >>/etc/fstab; lvchange -asy vg/db; systemctl daemon-reload; systemctl start /srv/db")
        step(n2, "echo kept >/srv/db/file")
        checked = n2.run("ocfs2_ctl check; ocfs2_ctl status").out
        print(checked, flush=True)

        console = n2.shut_down(how="reboot")
        print(*re.findall(r"(?:Unmounted|Stopped|Failed) .*", console), sep="\n", flush=True)
        n2.boot()
        assert n2.until("sleep 2; cat /srv/db/file 2>/dev/null") == "kept"
        step(n2, f"systemctl is-active o2cb; systemctl is-active ocfs2; systemctl is-active {MOUNT}")
        assert "life_lost" not in run(n1, f"journalctl -u {OCFS2}")
        order = (
            "srv-db.mount",
            "ocfs2-lvm@vg.service",
            "lvmlockd.service",
            OCFS2,
            O2CB,
            "control.mount",
            "o2cb.service",
        )
        assert re.findall(rf"(?:Unmounted|Stopped) .*?({'|'.join(order)})", console) == list(order), console
        assert re.findall(r"(?m)^FAIL +(\w+)", checked) == ["module"], "these machines lack only the kernel's headers"
        assert len(re.findall(r"(?m)^\w{32} +\S+ +n1 n2$", checked)) == 2, "the regions that both nodes use"
        assert "ordering cycle" not in n2.console
