"""Damage is remembered until `ocfs2_ctl fsck` has found the volume clean, and that command is alone with the volume."""

import pytest

from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.recipes import follow
from tests.real.vm.lab.site import site
from tests.real.vm.lab.stock import Rig, stock
from tests.real.vm.lab.uml import FASTEST
from tests.support.late_storage import LateStorage, wait_for_paths
from tests.support.stock_guests import everywhere, typed

MKFS = {
    "ocfs2": "mkfs.ocfs2 -F -q -L vm -b 4096 -N 3 -J size=4M --cluster-stack=cman --cluster-name=demo",
    "gfs2": mkfs_gfs2("vm", journals=2),
}
DAMAGED = "ocfs2_ctl status | grep volume_damaged"
HELD_FSCK = (
    r"""printf '#!/bin/sh\ntouch /run/begun; while [ -e /run/begun ]; do sleep 1; done; exec /sbin/${0##*/} "$@"'"""
)


def install(cluster, fstype):
    disk = cluster.disks[0].device
    typed(cluster, 1, f"{MKFS[fstype]} {disk}")
    everywhere(cluster, f"echo {disk} /srv/vm {fstype} {FSTAB_OPTIONS} >/etc/fstab; udevadm trigger --settle {disk}")
    for node in cluster.on:  # in turn, because GFS2 admits no node during its first mount
        typed(cluster, node, "systemctl daemon-reload; systemctl start /srv/vm")
    return disk


def damage(cluster, fstype, device=""):
    """Overwrite a part of an inode, and have n1 find that."""
    block = int(typed(cluster, 1, "echo kept >/srv/vm/kept; seq 9999 >/srv/vm/file; stat -c %i /srv/vm/file"))
    everywhere(cluster, "systemctl stop /srv/vm")
    place = block * 4096 + (80 if fstype == "ocfs2" else 0)
    typed(cluster, 1, f"printf XXXX | dd of={device or cluster.disks[0].device} bs=1 seek={place} conv=fsync")
    for node in cluster.on:
        typed(cluster, node, "systemctl start /srv/vm")
    if fstype == "gfs2":
        cluster.check_kernel_log = lambda: None  # a withdraw logs a call trace
    typed(cluster, 1, "cat /srv/vm/file", fails=True)
    cluster.each(lambda node: cluster.wait(node, DAMAGED), cluster.on)


def damage_outlasts_the_mount_and_the_daemons_until_the_recipe_has_been_followed(cluster, fstype, disk):
    damage(cluster, fstype)
    advice = typed(cluster, 1, "ocfs2_ctl status", fails=True)
    assert "on all nodes with systemctl stop, then on n1: ocfs2_ctl fsck /dev/" in advice
    assert f"fsck.{fstype}" not in advice
    assert "in use on n1 and n2" in typed(cluster, 2, f"ocfs2_ctl fsck --yes {disk}", fails=True)

    def look_first(node):
        assert "is damaged" in typed(cluster, node, "ocfs2_ctl check", fails=True)
        assert "was not repaired" in typed(cluster, node, "ocfs2_ctl fsck /srv/vm", fails=True)
        typed(cluster, node, DAMAGED)

    follow(cluster, "Checking and repairing a volume", {2: look_first})
    # The new daemon reads the old lines of the kernel's log again.
    typed(cluster, 1, "ocfs2_ctl replace && ocfs2_ctl status")
    assert "has no finding" in typed(cluster, 2, "ocfs2_ctl waive volume_damaged /srv/vm")
    everywhere(cluster, "grep kept /srv/vm/kept; touch /srv/vm/$HOSTNAME")


def no_node_mounts_or_checks_during_a_check_even_if_the_command_is_killed(cluster, fstype, disk):
    everywhere(cluster, "systemctl stop /srv/vm")
    typed(cluster, 1, f"{HELD_FSCK} | install -D /dev/fd/0 /run/held/fsck.{fstype}")
    cluster.begin(1, f"sh -c 'echo $$ >/run/pid; PATH=/run/held:$PATH exec /usr/sbin/ocfs2_ctl fsck {disk}'", "fsck")
    cluster.wait(1, "test -e /run/begun")
    for step in ("ocfs2_ctl replace", "kill -9 $(cat /run/pid)"):
        typed(cluster, 1, step)
        for node, why in ((1, "already being checked"), (2, "in use on n1")):
            typed(cluster, node, "systemctl start /srv/vm", fails=True)
            assert why in typed(cluster, node, f"ocfs2_ctl fsck --yes {disk}", fails=True)
        cluster.wait(2, "ocfs2_ctl status | grep 'CHANGING.*fsck is checking it on n1'")

    cluster.reboot(2)
    cluster.wait(2, "ocfs2_ctl status | grep -E 'is repeated in [3-9][0-9] s'")
    typed(cluster, 1, "rm /run/begun")
    cluster.wait(1, f"ocfs2_ctl fsck {disk} 2>&1 | grep 'still being tried on n2'")
    typed(cluster, 2, "systemctl stop /srv/vm")
    assert "is clean" in typed(cluster, 1, f"ocfs2_ctl fsck {disk}")
    for node in cluster.on:  # in turn: GFS2's first mount can take a guest's one processor for seconds
        typed(cluster, node, "systemctl start /srv/vm; touch /srv/vm/$HOSTNAME")


def status_names_the_node_that_has_left_gfs2_frozen(cluster):
    typed(cluster, 1, "fsfreeze --freeze /srv/vm")
    cluster.begin(2, "touch /srv/vm/file /run/written", "writer")
    cluster.wait(2, "ocfs2_ctl status | grep 'FROZEN.*n1 has kept it frozen'")
    assert "n2 has kept" not in typed(cluster, 1, "ocfs2_ctl status", fails=True)
    assert "fsfreeze --unfreeze" in typed(cluster, 1, "ocfs2_ctl ok-to-stop", fails=True)
    typed(cluster, 1, "fsfreeze --unfreeze /srv/vm")
    cluster.wait(2, "test -e /run/written && ocfs2_ctl status --strict")


@pytest.mark.apart
def test_damage_outlasts_a_mount_of_ocfs2():
    with site(nodes=2, megabytes=200) as cluster:
        disk = install(cluster, "ocfs2")
        damage_outlasts_the_mount_and_the_daemons_until_the_recipe_has_been_followed(cluster, "ocfs2", disk)


@pytest.mark.apart
def test_a_check_is_alone_with_ocfs2():
    with site(nodes=2, megabytes=200) as cluster:
        disk = install(cluster, "ocfs2")
        no_node_mounts_or_checks_during_a_check_even_if_the_command_is_killed(cluster, "ocfs2", disk)


@pytest.mark.apart
def test_gfs2_is_frozen_checked_and_damaged():
    with site(nodes=2, megabytes=200) as cluster:
        disk = install(cluster, "gfs2")
        status_names_the_node_that_has_left_gfs2_frozen(cluster)
        no_node_mounts_or_checks_during_a_check_even_if_the_command_is_killed(cluster, "gfs2", disk)
        cluster.preload(2)  # it has rebooted
        cluster.check_kernel_log()  # while it is still expected to be clean
        damage_outlasts_the_mount_and_the_daemons_until_the_recipe_has_been_followed(cluster, "gfs2", disk)


@pytest.mark.apart
def test_damage_outlasts_a_power_cut_and_a_node_that_was_off_does_not_bring_it_back():
    with site(nodes=3) as cluster:
        disk = install(cluster, "ocfs2")
        damage(cluster, "ocfs2")
        cluster.each(cluster.save, cluster.on)
        cluster.each(cluster.power_off, cluster.on)
        cluster.power_on(2)
        cluster.wait(2, "systemctl is-active ocfs2_controld")
        assert "volume_damaged" in typed(cluster, 2, "ocfs2_ctl status", fails=True)
        assert "no quorum, and n1 and n3 may" in typed(cluster, 2, f"ocfs2_ctl fsck --yes {disk}", fails=True)
        cluster.power_on(3)
        cluster.wait(2, f"ocfs2_ctl fsck --yes {disk} 2>&1 | grep 'n1 may be writing unseen'")
        everywhere(cluster, "systemctl stop /srv/vm")
        cluster.wait(2, "ocfs2_ctl fence ack n1 --yes-i-am-sure")
        assert "the finding has ended" in typed(cluster, 2, f"ocfs2_ctl fsck --yes {disk}")
        cluster.power_on(1)
        cluster.wait(1, "ocfs2_ctl status --strict")
        everywhere(cluster, "ocfs2_ctl status")

        damage(cluster, "ocfs2")
        assert "waived: damage found by n1" in typed(cluster, 3, f"ocfs2_ctl waive volume_damaged {disk}")
        everywhere(cluster, f"! {DAMAGED}")


@pytest.mark.apart
def test_gfs2_on_shared_lvm_and_multipath_is_repaired_from_another_node_than_has_found_the_damage():
    """The finding ends only if both nodes take the logical volume for the same one."""
    with site(nodes=2, megabytes=250, storage=LateStorage(paths=2)) as cluster:
        wait_for_paths(cluster, 2)
        everywhere(cluster, "udevadm settle")
        typed(cluster, 1, f"systemctl start lvmlocks; vgcreate --shared vg {cluster.disks[0].device}")
        typed(cluster, 1, f"lvcreate -L 200M -n vm vg; {MKFS['gfs2']} /dev/vg/vm")
        for node in cluster.on:
            typed(cluster, node, "ocfs2_ctl setup volume --yes /dev/vg/vm /srv/vm; mountpoint /srv/vm")
        damage(cluster, "gfs2", "/dev/vg/vm")
        typed(cluster, 2, "systemctl stop /srv/vm")
        assert "in use on n1" in typed(cluster, 2, "ocfs2_ctl fsck --yes /srv/vm", fails=True)
        typed(cluster, 1, "systemctl stop /srv/vm")
        assert "the finding has ended" in typed(cluster, 2, "ocfs2_ctl fsck --yes /srv/vm")
        for node in cluster.on:
            typed(cluster, node, f"! {DAMAGED} && systemctl start /srv/vm && grep kept /srv/vm/kept")


@pytest.mark.parametrize(
    "fstype", [pytest.param("gfs2", marks=pytest.mark.long), pytest.param("ocfs2", marks=pytest.mark.apart)]
)
def test_a_repair_shows_on_all_nodes_and_is_remembered_if_it_does_not_end(fstype):
    fsck, status, mount = "ours ocfs2_ctl fsck /dev/vda", "ours ocfs2_ctl status", f"mount -t {fstype} /dev/vda /mnt/0"
    mount += " -o locktable=demo:clone" if fstype == "gfs2" else ""
    with stock(Rig(2, 0, 1, label="cman", suite=FASTEST, packages=("gfs2-utils",))) as cluster:
        typed(cluster, 1, f"echo cman >/sys/fs/ocfs2/cluster_stack; {MKFS[fstype]} /dev/vda")
        typed(cluster, 2, mount)
        assert "in use on n2" in typed(cluster, 1, f"{fsck} --yes", fails=True)
        typed(cluster, 2, "umount /mnt/0")

        script = r"'#!/bin/sh\necho $PPID $$ >/run/pids; exec sleep infinity'"
        typed(cluster, 1, f"printf {script} | install /dev/fd/0 /run/slow; mount --bind /run/slow /sbin/fsck.{fstype}")
        cluster.begin(1, f"{fsck} --yes", "fsck")
        cluster.wait(1, "test -s /run/pids")
        for node in cluster.on:
            assert "fsck is checking it on n1" in typed(cluster, node, status, fails=True).splitlines()[0]
            assert "fsck is checking vm on n1" in typed(cluster, node, "ours ocfs2_ctl ok-to-stop n1", fails=True)
        typed(cluster, 2, "ours ocfs2_ctl ok-to-stop")
        typed(cluster, 2, mount, fails=True)

        typed(cluster, 1, f"kill -9 $(cat /run/pids); umount /sbin/fsck.{fstype}")
        cluster.wait(2, f"{status} | grep fsck_killed")
        assert "may be half repaired" in typed(cluster, 2, status, fails=True)
        assert "the finding has ended" in typed(cluster, 1, fsck)
        typed(cluster, 2, f"{mount}; {status}; touch /mnt/0/{{1..200}}; date | dd of=/mnt/0/file conv=fsync")

        cluster.power_off(2)
        cluster.wait(1, f"{status} | grep '^OK.* 1/2 nodes'")
        explained = typed(cluster, 1, fsck, fails=True)
        assert "normal after a crash" in explained
        assert len(explained.splitlines()) < 25
