"""A volume with errors=panic does not reboot its node for ever. The lab boots a guest again, as kernel.panic would."""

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
            with suppress(GuestDied):
                cluster.power_on(1)
            console = cluster.guests[1].machine.serial
            cluster.until("n1 panics", lambda console=console: b"Kernel panic" in console.read_bytes())
            cluster.power_off(1)

        cluster.power_on(1)
        cluster.wait(1, "systemctl is-failed /srv/vm && ! systemctl is-active ocfs2-mount-retry")
        status = typed(cluster, 1, "ocfs2_ctl status", fails=True)
        assert all(text in status for text in ("[crash_loop]", "ocfs2_ctl fsck /dev/", "ocfs2_ctl waive crash_loop"))
        typed(cluster, 1, "mount /srv/vm", fails=True)
        typed(cluster, 1, f"mount {disk} /mnt/0; umount /mnt/0")
        assert "is clean" in typed(cluster, 1, "ocfs2_ctl fsck --yes /srv/vm | tail -n 3")
        typed(cluster, 1, "systemctl start /srv/vm; ocfs2_ctl status")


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
