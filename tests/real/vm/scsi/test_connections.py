"""A registration belongs to one iSCSI session. What LIO and open-iscsi really do when a node gets another one."""

import re

import pytest

from tests.real.vm.lab.stock import StockCluster
from tests.real.vm.scsi.lab import Storage, cluster_on
from tests.real.vm.scsi.lio_setup import DATABASE

pytestmark = pytest.mark.apart

STATUS = "ours ocfs2_ctl status"


def log_in_again(cluster: StockCluster, number: int) -> None:
    link = cluster.disks[0].device
    cluster.run(
        number,
        f"""set -e; iscsiadm -m node --logout; iscsiadm -m node --login
        until set -- /sys/block/sd?; [ -b /dev/${{1##*/}} ]; do sleep 0.2; done
        ln -sf /dev/${{1##*/}} {link}""",
    ).check()


def writes(cluster: StockCluster, number: int) -> None:
    cluster.mount(number).check()
    cluster.run(number, f"dd if=/dev/zero of=/mnt/0/n{number} bs=4k count=4 conv=fsync").check()


def test_after_a_new_login_a_node_registers_again_before_it_mounts() -> None:
    with cluster_on(Storage(), nodes=2) as cluster:
        for number in (1, 2):  # one of them holds the reservation, which LIO ties to its old session
            writes(cluster, number)
            cluster.umount(number).check()
            log_in_again(cluster, number)
            writes(cluster, number)
        disk = cluster.disks[0].device
        assert "(PTPL_A): 1" in cluster.run(1, f"sg_persist -n -i -c {disk}").check()
        assert "do not survive" not in cluster.run(1, "ours ocfs2_ctl check").out
        cluster.umount_all()


def test_a_target_without_its_directory_is_reported_and_a_node_mounts_after_a_reboot() -> None:
    with cluster_on(Storage(), nodes=1) as cluster:
        cluster.target.guest.run(f"rm -r {DATABASE}/pr").check()
        for boot in (1, 2):
            writes(cluster, 1)
            cluster.until(
                "status shows the remedy", lambda: "mkdir /etc/rtslib-fb-target/pr" in cluster.run(1, STATUS).out
            )
            cluster.umount_all()
            if boot == 1:
                cluster.power_off(1)
                cluster.power_on(1)

        cluster.target.guest.run(f"mkdir {DATABASE}/pr").check()
        cluster.run(1, "ours ocfs2_ctl fence unfence").check()
        cluster.until("status is OK", lambda: cluster.run(1, STATUS).code == 0)
        assert "PR_REG_START" in cluster.target.guest.run(f"cat {DATABASE}/pr/*").check()


def test_on_multipath_a_changed_key_is_registered_and_the_check_asks_multipathd() -> None:
    with cluster_on(Storage(paths=2), nodes=1) as cluster:
        disk = cluster.disks[0].device
        writes(cluster, 1)
        cluster.umount_all()
        assert "(PTPL_A): 1" in cluster.run(1, "sg_persist -n -i -c /dev/sda").check()
        assert "multipathd" not in cluster.run(1, "ours ocfs2_ctl check").out

        # As after a renaming of the node and a reboot: multipathd has stored another key.
        cluster.run(1, f"multipathd setprkey map $(dmsetup info -c --noheadings -o name {disk}) key 0x77").check()
        found = cluster.run(1, "ours ocfs2_ctl check").out
        assert "multipathd has stored the key 0x77" in found
        advice = re.search(r"multipathd setprkey map (\S+) key \S+", " ".join(found.split()))
        assert ":aptpl" in cluster.run(1, f"{advice[0]} && multipathd getprkey map {advice[1]}").check()
        cluster.run(1, f"multipathd setprkey map {advice[1]} key 0x77").check()
        cluster.stop(1, "ocfs2_controld", "USR1")
        cluster.run(1, "rm /run/ocfs2/reservations.json; sg_persist -n -o -I -S 77 /dev/sda").check()
        cluster.run(1, "sg_persist -n -o -I -S 77 /dev/sdb").check()
        cluster.start(1, "ocfs2_controld")
        writes(cluster, 1)
        assert "0x77" not in cluster.run(1, "sg_persist -n -i -k /dev/sda").check()
        assert "multipathd" not in cluster.run(1, "ours ocfs2_ctl check").out
        cluster.umount_all()


def test_on_multipath_the_holder_of_the_reservation_writes_on_each_path_also_after_a_new_login() -> None:
    """LIO refuses the holder's other sessions only if their ids differ in the first four bytes. open-iscsi's do not."""
    rewrite = "dd if=$path of=$path skip=5 seek=5 count=1 iflag=direct oflag=direct"
    each_path = f"for path in /dev/sd?; do {rewrite} 2>/dev/null && echo written || echo refused; done"
    paths = "until [ $(multipath -ll | grep -c 'active ready') = {} ]; do sleep 0.5; done"
    again = f"iscsiadm -m node --logout; {paths.format(0)}; iscsiadm -m node --login; {paths.format(2)}"
    with cluster_on(Storage(paths=2), nodes=1) as cluster:
        for before in ("true", again):
            cluster.run(1, before).check()
            writes(cluster, 1)
            # After a login the paths get other names if the old ones have not been released yet.
            assert "Reservation holder" in cluster.run(1, "set -- /dev/sd?; sg_persist -n -i -s $1").check()
            assert cluster.run(1, each_path).check().split() == ["written", "written"]
            cluster.umount_all()
