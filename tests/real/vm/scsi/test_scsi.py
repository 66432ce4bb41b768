"""Storage fencing on a real kernel with real reservations. tests/failures has the failures."""

import pytest

from tests.real.vm.scsi.lab import Storage, cluster_on


@pytest.mark.apart
def test_a_mount_from_a_disk_that_is_not_covered_is_refused_or_reported() -> None:
    with cluster_on(Storage(covered=1), nodes=1, luns=2) as cluster:
        cluster.mount(1, 0, ours=True).check()
        assert f"reservations do not cover {cluster.disks[1].device}" in cluster.mount(1, 1, ours=True).out
        cluster.mount(1, 1).check()  # Debian's mount.ocfs2 does not check the coverage
        cluster.until(
            "status shows the remedy", lambda: "do not cover /mnt/1" in cluster.run(1, "ours ocfs2_ctl status").out
        )

        setup = cluster.run(1, "ours ocfs2_ctl fence setup scsi --yes /dev/sda").check()
        assert all(disk.device in setup for disk in cluster.disks)
        cluster.stop(1, "ocfs2_controld", "USR1")
        cluster.start(1, "ocfs2_controld")
        reservation = f"sg_persist -n -i -r {cluster.disks[1].device}"
        cluster.until("the second disk is reserved", lambda: "Key=0x" in cluster.run(1, reservation).check())
        cluster.until("status is OK", lambda: cluster.run(1, "ours ocfs2_ctl status").code == 0)
        cluster.umount_all()
