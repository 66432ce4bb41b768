"""The command of docs/fencing.md for sbd, on one machine with systemd, our package and Debian's."""

import os
import re
import subprocess

import pytest

from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.pair import DISK, EQUIPMENT, PACKAGES, installed, run
from tests.real.vm.lab.system import PATIENCE, System
from tests.support.manual import corosync_key, snippets, typed
from tests.support.systemd_guests import MKFS, MOUNT, OCFS2, POINT, in_order, stays_mounted

pytestmark = pytest.mark.apart


def given():
    conf = snippets("text corosync.conf")[0].replace("two_node: 1", "").replace("totem {", "totem {\ntoken: 10000")
    return {
        **EQUIPMENT,
        "/etc/corosync/authkey": corosync_key(),
        "/etc/corosync/corosync.conf": re.sub(r"node \{\s+nodeid: 2.*?\}", "", conf, flags=re.DOTALL),
        "/etc/fstab": f"{DISK} {POINT} ocfs2 _netdev,nofail,x-systemd.requires=ocfs2-cluster.service 0 0\n",
        "/etc/udev/rules.d/71-sbd.rules": 'KERNEL=="vdc", SYMLINK+="sdc disk/by-id/wwn-0x5001"\n',
        # QEMU's chipset has a watchdog that can be opened and fed, but is strapped never to reset the machine.
        "/etc/modprobe.d/vm-watchdog.conf": "install iTCO_wdt /bin/true\n",
    }


def test_sbd_runs_from_before_the_first_mount_until_after_the_last(vms):
    vms.empty_disk()
    subprocess.run([*MKFS.split(), vms.disk], check=True, capture_output=True, stdin=subprocess.DEVNULL)
    slots = vms.home / "sbd"
    slots.touch()
    os.truncate(slots, 8 << 20)
    install = "apt-get install -y --no-install-recommends sbd fence-agents"
    # An operator installs it on a running machine. At boot, Debian's unit would keep corosync from starting.
    packages = installed("bookworm", "apt-get update", install, "systemctl disable sbd")
    with System(vms, packages=PACKAGES["bookworm"], disks=[slots]) as machine:
        machine.boot(given(), packages)
        machine.until(f"sleep 2; systemctl is-active {MOUNT}")
        run(machine, "systemctl enable sbd")
        with stays_mounted(machine):
            print(run(machine, typed("sbd")[0] + " --yes"))
            assert "msgwait 35 s" in machine.until("sleep 2; ocfs2_ctl fence test n1")
            assert machine.run("systemctl stop sbd").code != 0
        in_order(machine.shut_down(how="reboot"), MOUNT, OCFS2, "corosync.service", "sbd")

        machine.boot()
        machine.until(f"sleep 2; systemctl is-active {MOUNT}")
        watcher = run(machine, "systemctl is-active -q sbd; cat /run/sbd.pid").lstrip()
        run(machine, "systemctl restart corosync")
        machine.until("sleep 2; ocfs2_ctl status")
        assert run(machine, "systemctl show -P MainPID sbd") == watcher

        with pytest.raises(GuestDied):
            machine.run("pkill -STOP -x sbd; sleep 600", PATIENCE)
        assert "softdog: Initiating system reboot" in machine.console
