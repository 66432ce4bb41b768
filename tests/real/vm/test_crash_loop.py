"""A volume that panics does not reboot its node for ever. The lab boots a guest again, as kernel.panic would."""

import json
import re
from contextlib import suppress

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.own_disks import OwnDisk
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST
from tests.real.vm.scsi.lab import Storage
from tests.support.stock_guests import typed

pytestmark = pytest.mark.apart

MKFS = {
    "ocfs2": "mkfs.ocfs2 -F -q -L vm -b 4096 -N 2 -J size=4M --cluster-stack=pcmk --cluster-name=demo",
    "gfs2": mkfs_gfs2("vm", journals=2),
}
SERVICE = r"[Unit]\nRequiresMountsFor=/srv/vm\n[Service]\nExecStart=cat /srv/vm/file\n"
NOTES = "/var/lib/ocfs2-controld/panic-mounts.json"
WRITE = "dd if=/dev/zero of=/srv/vm/file bs=4k count=1 conv=notrunc,fsync status=none"
WRITER = f"[Unit]\nRequiresMountsFor=/srv/vm\n[Service]\nExecStart=sh -c 'while :; do {WRITE}; sleep 0.1; done'"
POOL = '--table "0 {} thin-pool $(cat /run/pool) 128 0 1 error_if_no_space"'
THIN = f"""
    set -e; modprobe -a dm_thin_pool loop; truncate -s 8M /run/meta; truncate -s 64M /run/data
    echo $(losetup -f --show /run/meta) $(losetup -f --show /run/data) >/run/pool
    dmsetup --noudevsync create pool {POOL.format(32768)}; dmsetup mknodes; dmsetup message pool 0 'create_thin 0'
    dmsetup reload lun0 --table "0 $(blockdev --getsz /dev/vda) thin /dev/mapper/pool 0 /dev/vda"
    dmsetup --noudevsync resume --nolockfs lun0
"""
FILL_THE_POOL = """
    set -e; dmsetup message pool 0 'create_thin 1'
    dmsetup --noudevsync create other --table '0 65536 thin /dev/mapper/pool 1'; dmsetup mknodes
    dd if=/dev/zero of=/dev/mapper/other bs=64k oflag=direct || dmsetup status pool | grep out_of_data_space
    echo 'write through' >/sys/dev/block/$(dmsetup info -c --noheadings -o major,minor lun0)/queue/write_cache
"""
GROW_THE_POOL = f"dmsetup reload pool {POOL.format(131072)} && dmsetup --noudevsync resume pool"


@pytest.mark.parametrize("fstype", ["gfs2", "ocfs2"])
def test_the_fourth_boot_leaves_a_damaged_volume_unmounted_until_it_has_been_checked(fstype):
    rig = Rig(1, 0, 1, 200, suite=FASTEST, control="nobody", transport="knet", storage=Storage(), init=OwnDisk())
    with stock(rig) as cluster:
        cluster.check_kernel_log = lambda: None  # it has the panics
        disk, options = cluster.disks[0].device, f"{FSTAB_OPTIONS},errors=panic"
        typed(cluster, 1, f"{MKFS[fstype]} {disk}; echo {disk} /srv/vm {fstype} {options} >/etc/fstab")
        typed(cluster, 1, f"printf '{SERVICE}' >/etc/systemd/system/shop.service; rm /usr/local/sbin/ocfs2_ctl")
        typed(cluster, 1, "systemctl add-wants multi-user.target shop; systemctl start /srv/vm")
        block = int(typed(cluster, 1, "seq 9999 >/srv/vm/file; stat -c %i /srv/vm/file; systemctl stop /srv/vm"))
        place = block * 4096 + (80 if fstype == "ocfs2" else 0)
        typed(cluster, 1, f"printf XXXX | dd of={disk} bs=1 seek={place} conv=fsync; ocfs2_ctl status; sync")
        cluster.power_off(1)
        for _ in range(3):
            boot_into_a_panic(cluster)

        cluster.power_on(1)
        cluster.wait(1, "systemctl is-failed /srv/vm && ! systemctl is-active ocfs2-mount-retry")
        status = typed(cluster, 1, "ocfs2_ctl status", fails=True)
        assert all(text in status for text in ("[crash_loop]", "ocfs2_ctl fsck /dev/", "ocfs2_ctl waive crash_loop"))
        typed(cluster, 1, "mount /srv/vm", fails=True)
        typed(cluster, 1, f"mount {disk} /mnt/0; umount /mnt/0")
        assert "is clean" in typed(cluster, 1, "ocfs2_ctl fsck --yes /srv/vm | tail -n 3")
        typed(cluster, 1, "systemctl start /srv/vm; ocfs2_ctl status")


def boot_into_a_panic(cluster):
    with suppress(GuestDied):
        cluster.power_on(1)
    console = cluster.guests[1].machine.serial
    cluster.until("n1 panics", lambda: b"Kernel panic" in console.read_bytes())
    cluster.power_off(1)


def let_the_hold_end_soon(cluster):
    """As if the 30 minutes were almost over. A new daemon has to go on from the stored time."""
    stored = json.loads(typed(cluster, 1, f"cat {NOTES}"))
    stored["timed"][0]["until"] = float(typed(cluster, 1, "cut -d' ' -f1 /proc/uptime")) + 30
    typed(cluster, 1, f"echo '{json.dumps(stored)}' >{NOTES}; sync; systemctl kill -s KILL ocfs2_controld")


def test_a_full_array_holds_a_default_volume_for_a_time_after_which_it_starts_by_itself():
    """The LUN is a thin volume whose pool is full. A mount writes only blocks that it has, but the journal goes on."""
    rig = Rig(1, 0, 1, 200, suite=FASTEST, control="nobody", transport="knet", storage=Storage(), init=OwnDisk())
    with stock(rig) as cluster:
        cluster.check_kernel_log = lambda: None  # it has the panics
        disk, array = cluster.disks[0].device, cluster.target.guest
        typed(cluster, 1, f"ocfs2_ctl fence setup scsi --yes {disk}")
        typed(cluster, 1, f"ocfs2_ctl setup volume --yes --format {disk} /srv/vm; {WRITE}; systemctl stop /srv/vm")
        array.run(THIN).check()
        typed(cluster, 1, f"systemctl start /srv/vm; for _ in $(seq 10); do {WRITE}; done; systemctl stop /srv/vm")
        array.run(FILL_THE_POOL).check()
        typed(cluster, 1, f"cat >/etc/systemd/system/shop.service <<END\n{WRITER}\nEND")
        typed(cluster, 1, "rm /usr/local/sbin/ocfs2_ctl; systemctl add-wants multi-user.target shop; sync")
        cluster.power_off(1)
        for _ in range(3):
            boot_into_a_panic(cluster)

        def boot_into_the_hold():
            cluster.power_on(1)
            cluster.wait(
                1, "systemctl is-failed /srv/vm && grep 'may have crashed' /run/ocfs2-mount-retry/pending.json"
            )
            status = typed(cluster, 1, "ocfs2_ctl status", fails=True)
            assert re.search(r"(?s)\[crash_loop\].*allowed again in 2\d min.*array has free space", status)
            assert "fsck" not in status

        boot_into_the_hold()
        let_the_hold_end_soon(cluster)
        cluster.until("one more panic", lambda: b"Kernel panic" in cluster.guests[1].machine.serial.read_bytes())
        cluster.power_off(1)
        boot_into_the_hold()
        array.run(GROW_THE_POOL).check()
        let_the_hold_end_soon(cluster)
        cluster.wait(1, "systemctl is-active shop && ocfs2_ctl status --strict")


def test_a_fence_that_was_asked_for_does_not_count_and_a_waiver_ends_the_hold():
    """These guests keep no files, so the test carries the notes from one boot to the next."""
    mount = "mount -t ocfs2 -o errors=panic /dev/vda /mnt/0"
    with stock(Rig(2, suite=FASTEST)) as cluster:
        for fenced in (True, False, False, False):
            typed(cluster, 2, mount)
            cluster.wait(2, f"""grep '"mounted": true' {NOTES}""")
            notes = typed(cluster, 2, f"cat {NOTES}")
            if fenced:
                typed(cluster, 1, "ours ocfs2_ctl fence now n2 --yes-i-am-sure")
            cluster.power_off(2)
            cluster.wait(1, "ours ocfs2_ctl status | grep '^OK.* 1/2 nodes'")
            cluster.power_on(2)
            cluster.stop(2, "ocfs2_controld")
            typed(cluster, 2, f"echo '{notes}' | install -D /dev/fd/0 {NOTES}")
            cluster.start(2, "ocfs2_controld")
        typed(cluster, 2, mount, fails=True)
        typed(cluster, 1, f"{mount}; ours ocfs2_ctl status")
        assert "waived: 3 boots" in typed(cluster, 2, "ours ocfs2_ctl waive crash_loop /dev/vda")
        typed(cluster, 2, f"{mount}; ours ocfs2_ctl status")
