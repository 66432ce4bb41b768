"""Fencing by Debian's sbd and fence_sbd, with softdog, under writers. With -s the scenes print their times.

The guests have no systemd: a script starts sbd from the environment file that `fence setup sbd` has written.
"""

import os
import time
from contextlib import contextmanager, suppress

import pytest

from tests.real.fence.agents import PACKAGES
from tests.real.vm import cache
from tests.real.vm.corosync import OCFS2
from tests.real.vm.guest import GuestDied
from tests.real.vm.stock import Rig, StockCluster, stock
from tests.real.vm.writers import Writers

pytestmark = [pytest.mark.usefixtures("vms"), pytest.mark.apart]

DISK = "/dev/vdb"
WATCHDOG, MSGWAIT = 10, 25
SET_UP = f"ours ocfs2_ctl fence setup sbd --yes --watchdog-timeout {WATCHDOG}"
SYSTEMCTL = """#!/bin/sh
[ "$1" = start ] || exit 0
modprobe softdog; set -a; . /etc/default/sbd
SBD_DELAY_START=no exec /usr/sbin/sbd $SBD_OPTS -p /run/sbd.pid watch >/dev/null 2>&1
"""
FAULTS = ("watchdog", "partition", "power loss", "healed partition")


class SbdCluster(StockCluster):
    """A guest keeps no files, so each boot is set up anew, before its daemons start."""

    def configure(self, number: int) -> None:
        super().configure(number)
        self._put(number, "/usr/local/bin/systemctl", SYSTEMCTL)
        self.run(number, "chmod +x /usr/local/bin/systemctl").worked()
        if len(self.lives) > self.rig.nodes:
            self.run(number, f"{SET_UP} {DISK}").worked()


@contextmanager
def set_up(nodes):
    rig = Rig(nodes=nodes, blank=1, packages=(*cache.lacking("sbd"), *PACKAGES), fencing='kind = "manual"')
    with stock(rig, make=SbdCluster) as cluster:
        volume = cluster.disks[0].device
        assert "holds data (ocfs2), and is not overwritten" in cluster.run(1, f"{SET_UP} {volume}").out
        cluster.run(1, f"echo x | dd of={DISK} bs=1k seek=900 conv=fsync").worked()
        assert "holds data of an unknown kind" in cluster.run(1, f"{SET_UP} {DISK}").out
        cluster.run(1, f"dd if=/dev/zero of={DISK} bs=1M count=4 oflag=direct").worked()
        assert " create" in cluster.run(1, f"{SET_UP} {DISK}").worked()
        for said in cluster.each(lambda it: cluster.run(it, f"{SET_UP} {DISK}").worked(), cluster.on):
            assert " create" not in said
        cluster.each(lambda it: cluster.stop(it, OCFS2, "USR1"), cluster.on)
        cluster.each(lambda it: cluster.start(it, OCFS2), cluster.on)
        yield cluster


def mounts_wait_for_sbd(cluster, number):
    cluster.run(number, "kill $(cat /run/sbd.pid)").worked()
    cluster.until("status tells", lambda: "sbd is not watching" in cluster.run(number, "ours ocfs2_ctl status").out)
    disk = cluster.disks[0]
    said = cluster.begin(number, f"sh -c 'mount -t ocfs2 {disk.device} {disk.point}; echo ended $?'", "mount")
    cluster.until("the kernel asks", lambda: cluster.run(number, f"test -d /sys/kernel/dlm/{disk.uuid}").code == 0)
    assert "sbd is not watching" in cluster.run(number, "ours ocfs2_ctl status").out
    assert "ended" not in said.read_text()
    cluster.run(number, "systemctl start sbd").worked()
    cluster.until("the mount ends", lambda: "ended" in said.read_text())
    assert "ended 0" in said.read_text()


def fail(cluster, writers, fault):
    """The last node fails. It must be down before its journal is replayed."""
    *others, victim = cluster.on
    guest, replays = cluster.guests[victim], cluster.replays(victim)
    fences = len(cluster.lines(1, OCFS2, "fence_begun"))
    begun = time.monotonic()
    if fault == "power loss":
        cluster.power_off(victim)
    else:
        cluster.cut(others, [victim])
    if fault == "watchdog":  # sbd hangs, and reads no message
        cluster.run(victim, "pkill -STOP -x sbd").worked()
    if fault == "healed partition":
        cluster.until("n1 fences", lambda: len(cluster.lines(1, OCFS2, "fence_begun")) > fences)
        cluster.each(lambda it: cluster.run(it, "ip neigh flush dev eth0 nud permanent"), others)
        if guest.machine.lives():
            with suppress(GuestDied):
                cluster.run(victim, "ip neigh flush dev eth0 nud permanent")
    cluster.until("the victim is down", lambda: not guest.machine.lives())
    down = time.monotonic() - begun
    assert cluster.replays(victim) == replays
    assert fault != "watchdog" or "softdog: Initiating system reboot" in guest.machine.serial.read_text()
    cluster.replayed(victim, replays + 1)
    writers.go_on(*others, files=1)
    print(f"{len(others) + 1} nodes, {fault}: down after {down:.0f} s, writes after {time.monotonic() - begun:.0f} s")
    assert cluster.on == others
    assert cluster.lines(1, OCFS2, "fence_answered", code=0)[-1]["seconds"] >= MSGWAIT


@pytest.mark.parametrize("nodes", [2, 3])
def test_series(nodes):
    """OCFS2_SBD_FAULTS is the number of faults, whose kinds take turns."""
    with set_up(nodes) as cluster:
        mounts_wait_for_sbd(cluster, nodes)
        cluster.mount_all(*range(1, nodes))
        assert f"msgwait {MSGWAIT} s" in cluster.run(1, "ours ocfs2_ctl fence test").worked()
        print("sbd is set up, and a mount has waited for it")
        writers = Writers(cluster)
        for turn in range(int(os.environ.get("OCFS2_SBD_FAULTS", "5"))):
            if turn:
                cluster.heal()
                cluster.power_on(nodes)
                cluster.mount_all()
            writers.begin()
            fail(cluster, writers, FAULTS[turn % len(FAULTS)])
            print(f"fsck is clean, and {writers.verify(1)} fsynced files are intact")
