"""The command of docs/fencing.md for sbd, on one machine with systemd and Debian's unit."""

import pytest

from tests.real.fence.agents import PACKAGES
from tests.real.vm.lab import cache
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.own_disks import machines
from tests.real.vm.lab.pair import DISK, run
from tests.real.vm.lab.system import PATIENCE
from tests.support.manual import typed
from tests.support.systemd_guests import MKFS, MOUNT, OCFS2, POINT, in_order, stays_mounted

pytestmark = pytest.mark.apart
FSTAB = f"{DISK} {POINT} ocfs2 _netdev,nofail,x-systemd.requires=ocfs2-cluster.service 0 0"


def test_sbd_runs_from_before_the_first_mount_until_after_the_last():
    with machines(1, luns=2, packages=(*cache.lacking("sbd"), *PACKAGES)) as (machine,):
        run(machine, f"{MKFS} {DISK}; echo {FSTAB} >/etc/fstab; systemctl daemon-reload; systemctl start {MOUNT}")
        # An operator installs it on a running machine. At boot, Debian's unit would keep corosync from starting.
        run(machine, "systemctl enable sbd")
        with stays_mounted(machine):
            print(
                run(
                    machine, typed("sbd")[0].replace("/dev/sdc", "/dev/disk/by-id/wwn-0x5001") + " --yes --never-paused"
                )
            )
            assert "msgwait 35 s" in machine.until("sleep 2; ocfs2_ctl fence test n1")
            assert machine.run("systemctl stop sbd").code != 0
        in_order(machine.reboot(), MOUNT, OCFS2, "corosync.service", "sbd")

        machine.until(f"sleep 2; systemctl is-active {MOUNT}")
        watcher = run(machine, "systemctl is-active -q sbd; cat /run/sbd.pid").lstrip()
        run(machine, "systemctl restart corosync")
        machine.until("sleep 2; ocfs2_ctl status")
        assert run(machine, "systemctl show -P MainPID sbd") == watcher

        with pytest.raises(GuestDied):
            machine.run("pkill -STOP -x sbd; sleep 600", PATIENCE)
        machine.wait_until_off()
        assert "softdog: Initiating system reboot" in machine.console
