"""The recipes of docs/recipes.md and docs/migration.md, with their commands taken from the pages.

The tests supply what a step says in prose, such as the edit of a file. Guests have the packages' files from the start.
"""

import re
import shlex
from dataclasses import replace
from pathlib import Path

import pytest

from libo2cb.fence.scsi.keys import hashed
from libo2cb.volumes.fstab import FSTAB_OPTIONS
from tests.real.vm.lab import cache
from tests.real.vm.lab.corosync import NAME
from tests.real.vm.lab.gfs2 import mkfs_gfs2
from tests.real.vm.lab.recipes import follow, survives_restarts
from tests.real.vm.lab.site import site
from tests.real.vm.lab.uml import STABLE
from tests.real.vm.scsi.lab import of_storage_page
from tests.support.late_storage import LateStorage, wait_for_paths
from tests.support.manual import DOCS, section
from tests.support.recipes import steps
from tests.support.stock_guests import SlowWriter, everywhere, typed

pytestmark = pytest.mark.apart
SETUP = "ocfs2_ctl setup volume --yes"
DLM_CONF = "echo 'fence_all /bin/false' >/etc/dlm/dlm.conf"  # no node fails here
APPEND_DIO = Path(__file__).with_name("images") / "append_dio.c"


def install(cluster):
    """Steps 4 and 5 of the installation, and a file on the volume."""
    everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes {' '.join(disk.device for disk in cluster.disks)}")
    for node in cluster.on:
        typed(cluster, node, f"{SETUP} {'--format' if node == 1 else ''} {cluster.disks[0].device} /srv/vm")
    typed(cluster, 1, "echo kept | dd of=/srv/vm/file conv=fsync")


def new_machine(cluster, node):
    """Boot one, with the files of n1 in its working directory. The lab's corosync does not use its key."""
    cluster.discard(node)
    cluster.power_on(node)
    cluster.preload(node)
    for path in ("/etc/corosync/corosync.conf", "/etc/ocfs2/controld.toml"):
        text = shlex.quote(cluster.run(1, f"cat {path}").check())
        cluster.run(node, f"cd /run/tmp; touch authkey; printf %s {text} >$(basename {path})").check()


def all_share_the_volume(cluster, *nodes):
    for node in nodes:
        typed(cluster, node, f"grep kept /srv/vm/file; echo $$ | dd of=/srv/vm/n{node} conv=fsync")


def test_a_node_is_added_and_removed_and_each_forgotten_step_is_named():
    with site(nodes=2) as cluster:
        install(cluster)
        disk, keys = cluster.disks[0].device, {"OWN": "", "OLD": ""}
        cluster.members[3] = cluster.rig.member(3)
        cluster.each(cluster.write_corosync_conf, cluster.on)
        everywhere(cluster, r"sed -i '/two_node/d; s/^quorum {/&\ntwo_node: 1/' /etc/corosync/corosync.conf")
        assert "delete two_node" in typed(cluster, 1, "corosync-cfgtool -R; ocfs2_ctl check", fails=True)
        assert "delete two_node" in typed(cluster, 1, "ocfs2_ctl ok-to-stop", fails=True)

        def forget_fencing(node):
            assert "fence setup" in typed(cluster, node, f"{SETUP} {disk} /srv/vm", fails=True)
            assert "on a new node, repeat" in typed(cluster, node, "test ! -s /etc/fstab; ocfs2_ctl check", fails=True)

        prose = {1: cluster.write_corosync_conf, 3: lambda node: new_machine(cluster, node), 4: forget_fencing}
        follow(cluster, "Adding a node", prose, subject=3)
        all_share_the_volume(cluster, 1, 2, 3)
        survives_restarts(cluster, 3)

        def read_keys(node):
            assert "keeps its SCSI key" in typed(cluster, node, "ocfs2_ctl fence now n3", fails=True)
            found = re.search(
                r"--param-rk=(\w+) --param-sark=(\w+)", typed(cluster, node, "ocfs2_ctl check", fails=True)
            )
            keys.update(OWN=found[1], OLD=found[2])

        del cluster.members[3]
        prose = {1: ": >/etc/fstab", 2: cluster.write_corosync_conf, 4: read_keys}
        follow(cluster, "Removing a node", prose, subject=3, names=keys)
        typed(cluster, 3, f"dd if=/dev/zero of={disk} count=1 oflag=direct", fails=True)
        all_share_the_volume(cluster, 1, 2)
        survives_restarts(cluster, 2)


def test_a_lun_that_the_array_has_just_mapped_becomes_a_volume_and_grows():
    with site(nodes=2, luns=2, storage=LateStorage(paths=2)) as cluster:
        wait_for_paths(cluster, 4)
        old, new = (disk.device for disk in cluster.disks)
        name = new.rpartition("mpath-")[2]
        cluster.target.resize(1, 70)
        forget = f"cd /sys/block; paths=$(ls $(basename $(realpath {new}))/slaves); multipath -f {name}"
        everywhere(cluster, f"udevadm settle; {forget}; for path in $paths; do echo 1 >$path/device/delete; done")
        everywhere(cluster, f"udevadm settle; test ! -e {new}; ocfs2_ctl fence setup scsi --yes {old}")
        for node in cluster.on:
            typed(cluster, node, f"{SETUP} {'--format' if node == 1 else ''} {old} /srv/vm")
        writer = SlowWriter(cluster, 1, "/srv/vm")

        prose = {2: lambda node: cluster.wait(node, f"test -b {new}")}
        follow(cluster, "Adding a volume", prose, names={"NEW": new})
        typed(cluster, 1, "echo kept >/srv/new/file")
        size = "findmnt -bno SIZE /srv/new"
        before = int(typed(cluster, 2, f"grep -q kept /srv/new/file; {size}"))

        cluster.target.resize(1, 100)
        everywhere(cluster, of_storage_page("rescan"))
        everywhere(cluster, of_storage_page("resize").replace("NAME", name))
        typed(cluster, 1, "ocfs2_ctl grow --rescanned /srv/new")
        assert int(typed(cluster, 1, size)) > before
        writer.goes_on()
        writer.end()
        writer.is_whole_on(2)
        survives_restarts(cluster, 2)


def test_a_node_gets_a_new_address_and_a_new_name():
    with site(nodes=2) as cluster:
        install(cluster)
        writer = SlowWriter(cluster, 1, "/srv/vm")

        def is_back(node):
            cluster.wait(node, "ocfs2_ctl status --strict")

        cluster.members[2] = replace(cluster.members[2], addresses=("10.9.0.22",))
        delete = r"sed -zi 's/node {\s*name: n2[^}]*}//' /etc/corosync/corosync.conf"
        prose = {2: delete, 4: cluster.write_corosync_conf, 7: is_back}
        assert "10.9.0.22:7777" in follow(cluster, "Changing a node's address", prose, subject=2)
        survives_restarts(cluster, 2)

        def is_renamed(node):
            cluster.run(2, "hostname web2").check()  # each boot in the lab sets the old one
            is_back(node)

        cluster.members[2] = replace(cluster.members[2], name="web2")
        follow(cluster, "Renaming a node", {1: cluster.write_corosync_conf, 5: is_renamed}, subject=2)
        keys = re.findall(r"(?m)^ *(0x.*)", typed(cluster, 1, f"sg_persist -n -k {cluster.disks[0].device}"))
        assert {int(key, 16) for key in keys} == {hashed(NAME, "n1"), hashed(NAME, "web2")}
        survives_restarts(cluster, 2)
        writer.goes_on()
        writer.end()
        writer.is_whole_on(2)
        typed(cluster, 1, "! journalctl -u ocfs2_controld | grep fence_begun")


def test_the_cluster_is_shut_down_and_started_and_its_key_is_changed_under_a_writer():
    with site(nodes=3) as cluster:
        install(cluster)
        # The lab has its key in corosync.conf. From the next boot on it is in the usual file.
        everywhere(cluster, "cd /etc/corosync; seq 200 >authkey; sed -i '/^ *key:/d' corosync.conf")
        prose = {3: lambda node: cluster.wait(node, "ocfs2_ctl status --strict")}
        follow(cluster, "Shutting the cluster down and starting it", prose)
        all_share_the_volume(cluster, 1, 2, 3)
        everywhere(cluster, "! dmesg | grep -E 'replay journal|not unmounted cleanly'")

        def fetch_key(node):
            key = cluster.run(1, "base64 -w0 /run/tmp/authkey.new").check()
            cluster.run(node, f"echo {key} | base64 -d >/run/tmp/authkey.new").check()

        def is_warned(node):
            assert "authkey has changed" in typed(cluster, node, "ocfs2_ctl check")

        writer = SlowWriter(cluster, 2, "/srv/vm")
        follow(cluster, "Changing corosync's key", {2: fetch_key, 3: is_warned})
        typed(cluster, 3, "systemctl restart corosync")
        cluster.wait(3, "ocfs2_ctl status --strict")
        writer.goes_on()
        writer.end()
        writer.is_whole_on(3)
        everywhere(cluster, "! journalctl -u ocfs2_controld | grep fence_begun")
        survives_restarts(cluster, 2)


def a_dead_node_is_replaced(cluster):
    cluster.power_off(2)
    prose = {
        1: lambda node: cluster.wait(node, "ocfs2_ctl status >/run/status && grep 'n2.*offline' /run/status"),
        2: lambda node: new_machine(cluster, node),
    }
    follow(cluster, "Replacing a dead node", prose, subject=2)
    all_share_the_volume(cluster, 1, 2)
    survives_restarts(cluster, 2)


def one_of_two_nodes_goes_on_alone_after_a_power_cut_and_the_other_joins_later(cluster):
    cluster.each(cluster.save, cluster.on)
    cluster.each(cluster.power_off, cluster.on)
    cluster.power_on(1)
    cluster.wait(1, "ocfs2_ctl status | grep UNMOUNTED")
    page = section((DOCS / "troubleshooting.md").read_text(), "### Going on without quorum")
    lower = re.search(r"corosync-quorumtool .*", page)[0]
    cluster.wait(1, f"ocfs2_ctl status | grep -F '{lower}'")
    typed(cluster, 1, lower)
    cluster.wait(1, "ocfs2_ctl status | grep 'is absent but still registered'")
    unfence, ack = re.findall(r"(?m)^\d.*`(ocfs2_ctl fence .*?)`", page)
    typed(cluster, 1, f"{unfence}; {ack.replace('NODE', 'n2')} --yes-i-am-sure")
    cluster.wait(1, "systemctl start /srv/vm")
    all_share_the_volume(cluster, 1)

    cluster.power_on(2)
    follow(cluster, "After a power cut", {3: lambda node: cluster.wait(node, "mountpoint /srv/vm")})
    all_share_the_volume(cluster, 1, 2)


def the_cluster_goes_back(cluster, stack):
    title, names = f"Going back to {stack}", {"10.0.0.": cluster.rig.networks[0], "DISK": cluster.disks[0].device}
    prose = {
        2: lambda _: follow(cluster, "Clearing a reservation", names=names),
        4: DLM_CONF if stack == "dlm_controld" else None,
        len(steps(title)): lambda node: cluster.wait(node, "mountpoint /srv/vm"),
    }
    follow(cluster, title, prose, names=names)
    all_share_the_volume(cluster, 1, 2)
    everywhere(cluster, "! systemctl is-active o2cb_controld ocfs2_controld")


def test_a_cluster_outlives_a_node_and_a_power_cut_and_then_goes_back_to_dlm_controld():
    with site(nodes=2) as cluster:
        install(cluster)
        a_dead_node_is_replaced(cluster)
        one_of_two_nodes_goes_on_alone_after_a_power_cut_and_the_other_joins_later(cluster)
        the_cluster_goes_back(cluster, "dlm_controld")


def test_the_cluster_goes_back_to_o2cb():
    with site(nodes=2, suite=STABLE) as cluster:  # the page warns of O2CB's crash on the newest kernel
        install(cluster)
        the_cluster_goes_back(cluster, "o2cb")


def test_volumes_are_removed_and_a_missing_journal_is_named():
    with site(nodes=2, luns=2) as cluster:
        kept, old = (disk.device for disk in cluster.disks)
        everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes {kept} {old}")
        typed(cluster, 1, f"{SETUP} --format {old} /srv/old")
        typed(cluster, 2, f"{SETUP} LABEL=old /srv/old")
        typed(cluster, 1, f"systemctl start lvmlocks; vgcreate --shared vg {kept}; lvcreate -l 100%FREE -n web vg")
        typed(cluster, 1, f"{mkfs_gfs2('web', journals=1)} /dev/vg/web; {SETUP} /dev/vg/web /srv/web")
        refusal = typed(cluster, 2, f"{SETUP} /dev/vg/web /srv/web", fails=True)
        typed(cluster, 1, re.findall(r"gfs2_jadd .*", refusal)[-1].replace("-j", "-J 32 -j"))
        typed(cluster, 2, f"{SETUP} /dev/vg/web /srv/web")

        prose = {1: "sed -i /old/d /etc/fstab"}
        prose[3] = lambda node: cluster.wait(node, "ocfs2_ctl status --strict")
        follow(cluster, "Removing a volume", prose, names={"OLD": old})
        assert "NO registered" in follow(cluster, "Clearing a reservation", names={"DISK": old})
        everywhere(cluster, "touch /srv/web/$HOSTNAME; sync /srv/web")
        follow(cluster, "Removing a volume on shared LVM", {1: "sed -i /web/d /etc/fstab"})
        assert everywhere(cluster, "lvs --noheadings; ! grep -Ew 'ocfs2|gfs2' /proc/mounts") == ["", ""]
        survives_restarts(cluster, 2)


def test_append_dio_is_removed_from_a_volume_of_an_earlier_release():
    with site(nodes=2) as cluster:
        disk = cluster.disks[0].device
        everywhere(cluster, f"ocfs2_ctl fence setup scsi --yes {disk}")
        cluster.wait(1, f"sg_persist -n -k {disk} | grep '2 registered'")  # unlike `setup volume`, mkfs does not wait
        typed(
            cluster, 1, f"mkfs.ocfs2 -b 4096 -C 128K -N 2 -J size=4M --cluster-stack=cman --cluster-name={NAME} {disk}"
        )
        line = f"{disk} /srv/vm ocfs2 {FSTAB_OPTIONS} 0 0"
        everywhere(cluster, f"echo {line} >/etc/fstab; systemctl daemon-reload; systemctl start /srv/vm")
        typed(cluster, 1, "echo kept | dd of=/srv/vm/file conv=fsync")
        assert "has the feature append-dio" in typed(cluster, 2, "ocfs2_ctl check")
        typed(cluster, 1, "systemctl stop /srv/vm")
        typed(cluster, 1, f"tunefs.ocfs2 --fs-features=noappend-dio {disk}", fails=True)  # n2 has it mounted

        assert "append-dio" not in follow(cluster, "Removing append-dio")
        everywhere(cluster, "findmnt -no OPTIONS /srv/vm | grep barrier=1")
        all_share_the_volume(cluster, 1, 2)
        typed(cluster, 2, f"{cache.program(APPEND_DIO, '-pthread')} /srv/vm/grown")
        survives_restarts(cluster, 2)
