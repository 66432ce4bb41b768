"""A fault of the kernel: GFS2's fsync succeeds although the disk has refused the transaction's commit record.

A fence by reservations can fall between the blocks of a transaction and the log header that commits it. An error of the
former is noted in the file's mapping, but one of the header is not (gfs2_end_log_write in fs/gfs2/lops.c), and
gfs2_log_flush returns nothing. Here one block of the disk fails instead, and no cluster takes part.
"""

from contextlib import suppress

import pytest

from libo2cb.ctl.check import barriers
from tests.failures.volumes import PACKAGES
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.gfs2_journal import BLOCK, log_headers
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.rig import emulated
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST
from tests.real.vm.scsi.lab import Storage, cluster_on

pytestmark = pytest.mark.apart

PANIC = "panic requested"


def next_commit_sector(image):
    """After the newest log header come a descriptor and the inode, which holds the data of a small file."""
    return (log_headers(image.read_bytes())[-1] + 3 * BLOCK) // 512


def mount_with_a_fault(cluster, option, blocks, target):
    """Mount a new volume, and give a target of device-mapper some blocks, counted from the next commit record."""
    guest = cluster.guests[1]
    guest.run(f"""
        set -e; modprobe -a dm_mod gfs2; mkfs.gfs2 -O -q -K -p lock_nolock -J 8 -r 32 /dev/vda
        mount -t gfs2 /dev/vda /mnt/0; printf old >/mnt/0/file; umount /mnt/0
        dmsetup create --noudevsync lun --table "0 $(blockdev --getsz /dev/vda) linear /dev/vda 0"; dmsetup mknodes
        mount -t gfs2 -o noatime,{option} /dev/mapper/lun /mnt/0
    """).check()
    commit, size = next_commit_sector(cluster.disks[0].image), cluster.disks[0].image.stat().st_size // 512
    first, end = (commit + block * BLOCK // 512 for block in (blocks.start, blocks.stop))
    table = f"0 {first} linear /dev/vda 0\n{first} {end - first} {target.format(first)}\n"
    table += f"{end} {size - end} linear /dev/vda {end}\n"
    guest.run("dmsetup load lun && dmsetup resume --nolockfs --noudevsync lun", text=table).check()
    return commit


def overwrite_with_a_refused_commit(cluster, errors):
    """Return whether fsync has succeeded, the console, and the file's content after a reset."""
    guest = cluster.guests[1]
    mount_with_a_fault(cluster, f"errors={errors}", range(1), "error")
    acknowledged = False
    with suppress(GuestDied):
        acknowledged = guest.run("printf new | dd of=/mnt/0/file conv=notrunc,fsync").code == 0
    console = guest.machine.serial.read_text(errors="replace")
    cluster.power_off_unchecked(1)
    cluster.boot(1)
    return acknowledged, console, cluster.run(1, "mount -t gfs2 /dev/vda /mnt/0; cat /mnt/0/file; umount /mnt/0").out


@pytest.mark.parametrize("suite", ["", FASTEST])
def test_fsync_acknowledges_a_refused_commit_unless_errors_is_panic(suite):
    packages = (*PACKAGES, "dmsetup")
    with stock(Rig(1, volumes=0, blank=1, kind="uml", suite=suite, control="nobody", packages=packages)) as cluster:
        acknowledged, console, content = overwrite_with_a_refused_commit(cluster, "withdraw")
        assert (acknowledged, "writing to journal" in console, content) == (True, True, "old")
        acknowledged, console, content = overwrite_with_a_refused_commit(cluster, "panic")
        assert (acknowledged, PANIC in console, content) == (False, True, "old")


@pytest.mark.parametrize(("option", "overtakes"), [("rw", True), (barriers.TURN_OFF, False)])
def test_with_barriers_a_commit_record_reaches_the_disk_before_its_transaction(option, overtakes):
    """A further fault: log_write_header does not wait for the blocks that it commits. Here they never arrive."""
    rig = emulated(
        "it reads a task's stack and virtio's counters",
        nodes=1,
        volumes=0,
        blank=1,
        control="nobody",
        packages=("gfs2-utils", "dmsetup", "libdevmapper1.02.1"),
    )
    slow_writes = "delay /dev/vda {0} 0 /dev/vda {0} 3600000 /dev/vda {0} 0"
    # Only the held write is left in flight once the writer sleeps, and the disk below is idle.
    settled = "grep -qs log_flush_wait /proc/$(pidof dd)/stack && grep -qx ' *0 *0' /sys/block/vda/inflight"
    with stock(rig) as cluster:
        cluster.run(1, "modprobe dm_delay").check()
        commit = mount_with_a_fault(cluster, option, range(-2, 0), slow_writes)
        cluster.begin(1, "dd if=/dev/zero of=/mnt/0/file bs=3 count=1 conv=notrunc,fsync", "write")
        cluster.until("the commit waits", lambda: cluster.run(1, settled).code == 0)
        assert "delay 0 1 0" in cluster.run(1, "dmsetup status lun").check(), "one write is still held back"
        assert (next_commit_sector(cluster.disks[0].image) > commit) == overtakes
        cluster.power_off(1)


def test_errors_panic_costs_the_node_when_the_whole_array_fails():
    """That is why `setup volume` only offers it. n1 has the option, and n2 has not."""
    # With the setup's own answer, both nodes would reset themselves, whatever their mount options.
    with cluster_on(Storage(paths=2, setup_options="--cache-survives")) as cluster:
        disk = cluster.disks[0].device
        cluster.install(1, "gfs2-utils")
        cluster.mount_all()  # waits for the registrations
        cluster.umount_all()
        cluster.run(1, f"{mkfs_gfs2('web', journals=2)} -K -r 32 {disk}").check()
        for number, errors in ((1, "panic"), (2, "withdraw")):
            cluster.run(number, f"mount -t gfs2 -o errors={errors} {disk} /mnt/0; date >/mnt/0/{number}; sync").check()
        cluster.run(1, "cat /mnt/0/1").check()  # or it would have to read the folder, and never get to its write
        cluster.target.cut((1, 2))
        for number in (1, 2):
            cluster.run(number, "multipathd disablequeueing maps").check()  # as when the setup's 15 minutes are over
            cluster.begin(number, f"dd if=/dev/zero of=/mnt/0/{number} count=1 conv=notrunc,fsync", "write")
        cluster.until("n1 is down", lambda: 1 not in cluster.on)
        cluster.run(2, "until dmesg | grep 'about to withdraw'; do sleep 1; done").check()
        assert PANIC in cluster.guests[1].machine.serial.read_text(errors="replace")
        assert cluster.on == [2]
        cluster.power_off_unchecked(1, 2)
