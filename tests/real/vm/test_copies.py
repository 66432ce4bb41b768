"""Copies of a volume on real kernels and a real iSCSI target, and the recipes of docs/copies.md."""

import re

import pytest

from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.recipes import follow, survives_restarts
from tests.real.vm.lab.site import site
from tests.support.manual import DOCS, section
from tests.support.stock_guests import everywhere, typed

pytestmark = pytest.mark.apart
SETUP = "ocfs2_ctl setup volume --yes"
UNTIL_READY = "until ocfs2_ctl status >/dev/null; do sleep 2; done"
FORGET = "systemctl stop /srv/vm; : >/etc/fstab; systemctl daemon-reload"


def make_volume(cluster, fstype, *nodes):
    """On the first LUN, with a file that only the journal has in full."""
    disk = cluster.disks[0].device
    if fstype == "gfs2":  # the setup's journals would not fit
        typed(cluster, 1, f"{mkfs_gfs2('vm', journals=2)} {disk}")
    for node in nodes:
        typed(cluster, node, f"{SETUP} {'--format' if node == 1 and fstype == 'ocfs2' else ''} {disk} /srv/vm")
    typed(cluster, 1, "seq 20000 | dd of=/srv/vm/ledger conv=fsync")


def snapshot(cluster):
    """The array copies the first LUN to the second."""
    cluster.target.guest.run("dd if=/dev/dm-0 of=/dev/dm-1 bs=4M iflag=direct oflag=direct").check()
    everywhere(cluster, f"blockdev --flushbufs {cluster.disks[1].device}; udevadm trigger --settle -s block")


def is_refused(cluster, node, command):
    """Return the line of status that says why."""
    typed(cluster, node, command, fails=True)
    return re.search(r"join of .* ENOTUNIQ: .*", cluster.run(node, "ocfs2_ctl status").out)[0]


@pytest.mark.parametrize("fstype", ["ocfs2", "gfs2"])
def test_a_snapshot_is_refused_until_it_is_treated_as_the_check_or_the_recipe_says(fstype):
    with site(nodes=2, luns=2) as cluster:
        original, copy = (disk.device for disk in cluster.disks)
        make_volume(cluster, fstype, 1)
        snapshot(cluster)
        assert "copies.md" in typed(cluster, 2, f"{SETUP} {copy} /srv/copy", fails=True).splitlines()[-1]
        typed(cluster, 2, "test ! -s /etc/fstab")
        # The restarted daemon has not seen its node's mount, and without a mount helper no client names the device.
        everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes --cache-survives {original}; {UNTIL_READY}")
        bare = f"mount --mkdir -i {'-o cluster_stack=cman' if fstype == 'ocfs2' else ''}"
        why = is_refused(cluster, 2, f"{bare} {copy} /mnt/restore")
        assert all(f"naa.{disk.rpartition('0x')[2]}" in why for disk in (original, copy))

        advice = re.search(r"or run (.*) on the copy", typed(cluster, 2, "ocfs2_ctl check"))[1]
        assert "on the copy" not in typed(cluster, 2, f"yes | {advice} {copy}; ocfs2_ctl check")
        typed(cluster, 1, "seq 20001 90000 >>/srv/vm/ledger; sync")
        typed(cluster, 2, f"mount {copy} /mnt/restore; echo restored >>/mnt/restore/ledger; umount /mnt/restore")
        typed(cluster, 2, f"{bare} {original} /srv/vm; seq 90000 | cmp - /srv/vm/ledger")

        typed(cluster, 2, "echo lost >/srv/vm/file")
        backup = section((DOCS / "copies.md").read_text(), "## Making a backup")
        everywhere(cluster, re.search(r"On every node\*\*, run `(.*?)`", backup)[1])
        snapshot(cluster)
        prose = {1: "rm /srv/vm/file", 3: "cp /mnt/restore/file /srv/vm; ocfs2_ctl status"}
        checked = follow(cluster, "Restoring files from a snapshot", prose, names={"COPY": copy}, fstype=fstype)
        assert "on the copy" not in checked
        typed(cluster, 2, "seq 90000 | cmp - /srv/vm/ledger; grep lost /srv/vm/file")


def test_the_key_admits_another_disk_a_hanging_member_still_answers_and_the_check_finds_members_that_differ():
    with site(nodes=2, luns=2) as cluster:
        mount = f"mount --mkdir {cluster.disks[1].device} /mnt/copy"
        make_volume(cluster, "ocfs2", 1)
        snapshot(cluster)
        cluster.target.cut([1])
        why = is_refused(cluster, 2, mount)
        cluster.target.repair([1])
        key = re.search(r"same_disks = \[\[.*\]\]", why)[0]
        typed(
            cluster,
            2,
            f"printf '[cluster]\\n%s\\n' '{key}' >>/etc/ocfs2/controld.toml; systemctl restart ocfs2_controld",
        )
        typed(cluster, 2, f"{UNTIL_READY}; {mount}")
        assert "different disks" not in cluster.run(2, "ocfs2_ctl check").out
        assert "is mounted from different disks" in typed(cluster, 1, "ocfs2_ctl check", fails=True)


def test_a_logical_volume_mounts_after_pvmove_and_its_snapshot_does_not():
    with site(nodes=2, luns=3) as cluster:
        first, second, third = (disk.device for disk in cluster.disks)
        # Each node is to see only what it is told to, as behind a filter of LVM's.
        lvm = "--config 'global {use_lvmlockd=0}' --devices"
        both = f"{lvm} {first},{second}"
        typed(cluster, 1, f"vgcreate {both} vg {first} {second}; lvcreate {both} -L 64M -n vm vg {first}")
        typed(cluster, 1, f"{mkfs_gfs2('vm', journals=2)} /dev/vg/vm; mount --mkdir /dev/vg/vm /srv/vm")
        mount = "mount --mkdir /dev/vg/vm /srv/vm"
        leave = f"umount /srv/vm; vgchange {both} -an vg"
        typed(cluster, 2, f"vgchange {both} -ay vg; {mount}; {leave}")
        typed(cluster, 1, f"modprobe dm_mirror; pvmove {both} -i 1 {first}; touch /srv/vm/moved; sync")
        typed(cluster, 2, f"vgchange {both} -ay vg; {mount}; test -e /srv/vm/moved; {leave}")
        cluster.target.guest.run("dd if=/dev/dm-1 of=/dev/dm-2 bs=4M iflag=direct oflag=direct").check()
        assert "naa." in is_refused(cluster, 2, f"vgchange {lvm} {first},{third} -ay vg; {mount}")


@pytest.mark.parametrize("fstype", ["ocfs2", "gfs2"])
def test_a_crashed_volume_is_read_without_its_cluster_and_its_disk_stays_as_it_is(fstype):
    with site(nodes=1, luns=2) as cluster:
        disk = cluster.disks[1].device
        make_volume(cluster, fstype, 1)
        snapshot(cluster)
        typed(cluster, 1, f"{FORGET}; systemctl stop ocfs2_controld; systemctl stop o2cb_controld corosync")
        before = typed(cluster, 1, f"cksum {disk}")
        prose = {
            1: "modprobe loop",  # the lab does not load it on demand
            2: "o2cluster --show-ondisk /run/tmp/image | grep ^cman" if fstype == "ocfs2" else "true",
            3: "seq 20000 | cmp - /mnt/rescue/ledger",
        }
        names = {"DISK": disk, "IMAGE": "/run/tmp/image"}
        follow(cluster, "Reading a volume without its cluster", prose, names=names, fstype=fstype)
        assert typed(cluster, 1, f"cksum {disk}") == before


def test_replicas_of_another_cluster_are_taken_over():
    with site(nodes=1, luns=2) as cluster:
        lost, replica = (disk.device for disk in cluster.disks)
        for fstype in ("ocfs2", "gfs2"):
            make_volume(cluster, fstype, 1)
            typed(cluster, 1, f"dd if={lost} of={replica} bs=4M iflag=direct conv=fsync; {FORGET}; wipefs -a {lost}")
            name = f"$(head -c 66000 {replica} | grep -abo {NAME} | head -n 1 | cut -d: -f1)"
            typed(cluster, 1, f"printf east | dd of={replica} bs=1 seek={name} conv=fsync")
            assert "Taking over a replica" in typed(cluster, 1, f"{SETUP} {replica} /srv/vm", fails=True)
            assert "Taking over a replica" in typed(cluster, 1, "ocfs2_ctl check")  # a note, since nothing uses it
            prose = {3: lambda node: cluster.wait(node, "ocfs2_ctl status")}
            follow(cluster, "Taking over a replica", prose, names={"REPLICA": replica}, fstype=fstype)
            survives_restarts(cluster, 1)
            typed(cluster, 1, f"seq 20000 | cmp - /srv/vm/ledger; touch /srv/vm/new; {FORGET}; wipefs -a {replica}")
            if fstype == "ocfs2":
                typed(cluster, 1, f"ocfs2_ctl fence setup scsi --yes {lost}; {UNTIL_READY}")
