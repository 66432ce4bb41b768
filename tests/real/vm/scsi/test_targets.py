"""Fences on targets other than plain LIO: LIO under a NAS's name, and tgt."""

import pytest

from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.scsi.lab import Storage, cluster_on
from tests.real.vm.validation.lab import settled

HOLD_FIRST_SECTOR = r"""
modprobe dm_delay
rest=$(($(blockdev --getsz /dev/vda) - 1))
printf "0 1 delay /dev/vda 0 0 /dev/vda 0 25000 /dev/vda 0 0\n1 $rest linear /dev/vda 1" | dmsetup load lun0
dmsetup resume --nolockfs --noudevsync lun0
"""
"""Each write to the first sector, which OCFS2 does not use, takes 25 s."""


def ctl(cluster, number, words):
    return " ".join(cluster.run(number, f"ours ocfs2_ctl {words}").out.split())


@pytest.mark.long
@pytest.mark.parametrize(("storage", "way"), [("disguised", "PREEMPT and 30 s"), ("unrecognised", "PREEMPT AND ABORT")])
def test_lio_is_recognised_by_the_layout_of_its_page(storage, way):
    with cluster_on(Storage(**{storage: True}), nodes=1) as cluster:
        cluster.until("status names the command", lambda: "PREEMPT" in ctl(cluster, 1, "status"))
        assert way in ctl(cluster, 1, "status")


@pytest.mark.apart
def test_a_write_that_a_renamed_lio_holds_lands_before_the_fence_counts():
    with cluster_on(Storage(disguised=True)) as cluster:

        def sector():
            with cluster.disks[0].image.open("rb") as image:
                return image.read(512)

        cluster.target.guest.run(HOLD_FIRST_SECTOR).check()
        cluster.mount_all()
        survivor, before = cluster.target.holder(), sector()
        victim = 3 - survivor
        cluster.begin(victim, "dd if=/dev/urandom of=/dev/sda count=1 oflag=direct", "held")
        cluster.until(
            "the target holds it", lambda: cluster.run(victim, "cat /sys/block/sda/inflight").out.split()[1] != "0"
        )
        cluster.power_off(victim)
        cluster.event(survivor, OCFS2, "life_fenced")
        assert sector() != before


@pytest.mark.apart
def test_an_existing_site_on_tgt_mounts_and_fences_a_dead_node():
    with cluster_on(Storage(tgt=True)) as cluster:

        def restart(number):
            cluster.stop(number, OCFS2, "USR1")
            cluster.start(number, OCFS2)

        vendor = "/sys/block/sda/device/vendor"
        cluster.run(1, f"echo ATA >/run/name; mount --bind /run/name {vendor}").check()
        assert "tgt refuses" in ctl(cluster, 1, f"fence setup scsi --yes {cluster.disks[0].device}")
        cluster.run(1, f"umount {vendor}").check()

        # As an earlier release has set it up.
        cluster.run(1, "grep plain_preempt /etc/ocfs2/controld.toml").check()
        cluster.run(1, "sed -i 's/, *plain_preempt = true//' /etc/ocfs2/controld.toml").check()
        restart(1)
        cluster.until("status names the option", lambda: "plain_preempt = true" in ctl(cluster, 1, "status"))
        assert "plain_preempt = true" in ctl(cluster, 1, "check")
        cluster.configure(1)
        restart(1)
        settled(cluster)

        cluster.mount_all()
        cluster.run(2, "echo kept >/mnt/0/file; sync /mnt/0/file /mnt/0").check()
        cluster.power_off(2)
        cluster.replayed(2)
        assert cluster.run(1, "cat /mnt/0/file").check() == "kept\n"
