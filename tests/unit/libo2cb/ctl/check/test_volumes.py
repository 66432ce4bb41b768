"""The check of volumes and fstab: what fails, and what only gets a note."""

import asyncio
import gzip
import re
from dataclasses import replace
from pathlib import Path
from tempfile import NamedTemporaryFile

import pytest

from libo2cb.ctl.check.volumes import check_volumes, identities, read_all
from libo2cb.engine.kinds import remedies_for
from libo2cb.kernel.disks.gfs2_superblock import Gfs2Superblock
from libo2cb.kernel.disks.superblock import NotOcfs2, Superblock
from libo2cb.volumes import fstab
from libo2cb.volumes.table import read_table
from tests.unit.libo2cb.fence.scsi.sysfs import Sysfs

VM = Superblock("AB" * 16, "my vm", 4096, 4096, 4, "cman", "prod", False)
OTHER = replace(VM, uuid="CD" * 16, label="other")
LINE = "/m ocfs2 _netdev,x-systemd.requires=ocfs2-cluster.service"


@pytest.mark.parametrize(
    ("second", "text", "found"),
    [
        (VM, f'#/dev/x /m ocfs2\n\n\tLABEL="my\\040vm"\t{LINE}\r\n/dev/y / ext4', []),
        (OTHER, f"UUID=abababab-abab-abab-abab-abababababab {LINE}", []),
        (OTHER, "/dev/a /m ocfs2 noauto", []),
        (OTHER, "/dev/vg/lv /m ocfs2 _netdev,x-systemd.requires=ocfs2-lvm@vg.service", ["note fstab"]),
        (OTHER, f"/dev/a {LINE},nofail", ["note fstab"]),
        (OTHER, "/dev/a /m ocfs2", ["wrong fstab"]),
        (OTHER, "/dev/a /m ocfs2 _netdev,x-systemd.requires=o2cb_controld.service", ["wrong fstab"]),
        (replace(OTHER, label=VM.label), f"LABEL=my\\040vm {LINE}", ["wrong fstab"]),
        (replace(OTHER, cluster="guest"), "", ["note volumes"]),
        (replace(OTHER, cluster="guest"), f"/dev/b {LINE}", ["wrong volumes"]),
        (replace(OTHER, stack="pcmk"), f"/dev/a {LINE}\n/dev/b /n{LINE}", ["wrong volumes"]),
        (replace(OTHER, slots=2), "", ["note volumes"]),
        (replace(OTHER, stack="", cluster=""), "/dev/b /m ocfs2 defaults", ["note volumes"]),
    ],
)
def test_a_second_volume_is_graded_next_to_a_valid_one(second, text, found):
    lines = check_volumes(
        {"/dev/a": VM, "/dev/b": second}, fstab.parse(text), (), driver="dlm", cluster="prod", nodes=3
    )
    assert [f"{line.grade} {line.topic}" for line in lines if line.grade != "fine"] == found


@pytest.mark.parametrize(("extended", "top", "grade"), [(0, 65534, "fine"), (0, 65535, "wrong"), (1, 65535, "fine")])
def test_large_node_ids_need_the_extended_slot_map(extended, top, grade):
    seen = {"/dev/a": replace(VM, extended_slot_map=bool(extended))}
    (line,) = check_volumes(seen, (), (), driver="dlm", cluster="prod", nodes=3, largest_id=top)
    assert line.grade == grade


@pytest.mark.parametrize("volume", [replace(VM, cluster="test"), replace(VM, stack="o2cb")])
def test_another_clusters_volume_is_no_failure_even_if_it_is_the_only_one(volume):
    (line,) = check_volumes({"/dev/a": volume}, (), (), driver="dlm", cluster="prod", nodes=3)
    assert line.grade == "note"


WEB = Gfs2Superblock("EF" * 16, "prod:web")
GOOD = "_netdev,x-systemd.requires=ocfs2-cluster.service"
ON_LVM = "_netdev,x-systemd.requires=ocfs2-lvm@my-vg.service"
VM_UUID = "abababab-abab-abab-abab-abababababab"


def complaints(text, seen=(), driver="dlm", **more):
    seen = {"/dev/a": VM, "/dev/g": WEB, "/dev/my-vg/lv": NotOcfs2("lv"), "/dev/x": NotOcfs2("x"), **dict(seen)}
    lines = check_volumes(seen, fstab.parse(text), (), driver=driver, cluster="prod", nodes=3, **more)
    return [f"{line.grade} {line.what}; {line.do}" for line in lines if line.grade != "fine"]


@pytest.mark.parametrize(
    "text",
    [
        f"/dev/g /w gfs2 {GOOD},noatime,quota=on,errors=panic,locktable=prod:web 0 0",
        f"LABEL=prod:web /w auto {GOOD} 0 0 # a comment",
        f"UUID={VM_UUID} /m ocfs2 {GOOD},data=writeback,heartbeat=none,cluster_stack=cman",
        f"/dev/my-vg/lv /l xfs {ON_LVM},inode64 0 2",
        f"/dev/a /m ocfs2 {GOOD}\n/m/sub /n none bind,_netdev\n/mm /o none bind\nhost:/x /m/nfs nfs defaults",
        "/dev/x / ext4 errors=remount-ro 0 1\nUUID=1234 none swap sw\ntmpfs /tmp tmpfs defaults",
    ],
)
def test_valid_fstab_lines_of_any_type_pass(text):
    assert complaints(text, shared_groups=["my-vg"]) == []


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("/dev/g /w gfs2 _netdev,x-systemd.requires=dlm.service", "would not wait for the cluster"),
        ("/dev/g /w gfs2 _netdev,x-systemd.requires=ocfs2_controld.service", "whenever the daemon is restarted"),
        (f"/dev/g /w gfs2 {GOOD},x-systemd.requires=dlm.service", "requires dlm.service of another cluster stack"),
        (f"/dev/g /w gfs2 {GOOD},x-systemd.requires=corosync.service", "whenever corosync is restarted"),
        ("/dev/a /m ocfs2 noauto,acl,x-systemd.requires=o2cb.service", "cluster.service,noauto,acl,barrier=1"),
        ("/dev/my-vg/lv /l xfs ro,x-systemd.requires=dlm.service", "@my-vg.service,ro, on this node only"),
        ("/dev/a /m auto defaults", "would not wait"),
        ("/dev/a /m ocfs2 _netdev,x-systemd.after=ocfs2-cluster.service", "would not wait"),
        ("/dev/a /m ocfs2 _netdev,x-systemd.after=ocfs2_controld.service", "would not wait"),
        ("/dev/a /m ocfs2 _netdev,x-systemd.requires=ocfs2.service", "would not wait"),
        ("/dev/a /m ocfs2 noauto,x-systemd.automount", "would not wait"),
        ("/dev/a /m ocfs2 x-systemd.requires=ocfs2-cluster.service", "without _netdev"),
        ("/dev/a /m ocfs2 _netdev,x-systemd.requires=ocfs2-cluster", "requires ocfs2-cluster, which is not a unit"),
        (f"/dev/my-vg/lv /l xfs {GOOD}", "would not wait for volume group my-vg"),
        ("/dev/mapper/my--vg-lv /l ext4 defaults", "ocfs2-lvm@my-vg.service"),
        (f"/dev/other/lv /l xfs {ON_LVM}", "ocfs2-lvm@other.service"),
        (f"UUID={VM.uuid} /m ocfs2 {GOOD}", f"write UUID={VM_UUID}"),
        (f"UUID={VM_UUID.upper()} /m ocfs2 {GOOD}", f"write UUID={VM_UUID}"),
        (f"/dev/disk/by-uuid/{WEB.uuid} /w gfs2 {GOOD}", "only in lower case"),
        (f"/dev/a /m ocfs2 {GOOD},datavolume", "remove datavolume"),
        (f"/dev/a /m ocfs2 {GOOD},heartbeat=local", "remove heartbeat=local"),
        (f"/dev/a /m ocfs2 {GOOD},cluster_stack=o2cb", "remove cluster_stack=o2cb"),
        (f"/dev/g /w gfs2 {GOOD},user_xattr", "remove user_xattr"),
        (f"/dev/g /w gfs2 {GOOD},lockproto=lock_nolock", "turns off cluster locking"),
        (f"/dev/g /w gfs2 {GOOD},locktable=old:web", "does not name cluster prod"),
        (f"/dev/g /w ocfs2 {GOOD}", "write gfs2"),
        (f"/dev/a /m ocsf2 {GOOD}", "write ocfs2"),
        (f"/dev/x /w gfs2 {GOOD}", "contains no gfs2"),
        (f"/dev/a m ocfs2 {GOOD}", "not an absolute path"),
        (f"/dev/a /m ocfs2 {GOOD}, noatime 0 0", "remove all spaces"),
        (f"/dev/g /w gfs2 {GOOD} 0 2", "fsck would run at boot"),
        (f"/dev/a /m ocfs2 {GOOD}\n/dev/g /m/ gfs2 {GOOD}", "line 1 has the same mount point"),
        (f"/dev/a /m ocfs2 {GOOD}\n/m/sub /n none bind", "depends on the cluster mount /m"),
    ],
)
def test_a_line_that_cannot_mount_or_does_not_wait_for_the_cluster_is_reported(text, expected):
    [complaint] = complaints(text, shared_groups=["my-vg"])
    assert complaint.startswith("wrong /etc/fstab line")
    assert expected in complaint


def test_on_o2cb_its_units_are_no_mistake_and_the_advice_names_options():
    assert (
        complaints(
            f"/dev/g /w gfs2 {GOOD},x-systemd.requires=o2cb.service", {"/dev/a": NotOcfs2("a")}, classic_volumes=True
        )
        == []
    )
    [complaint] = complaints("/dev/g /w gfs2 _netdev,acl", {"/dev/a": NotOcfs2("a")}, classic_volumes=True)
    assert complaint.endswith(f"use the options {fstab.FSTAB_OPTIONS},acl")


def test_the_classic_driver_keeps_its_heartbeat_option():
    line = "/dev/a /m ocfs2 _netdev,heartbeat=local,x-systemd.after=o2cb_controld.service"
    assert complaints(line, {"/dev/a": replace(VM, stack="o2cb")}, "classic") == []


def test_gfs2_of_another_cluster_gets_the_command_that_renames_it():
    [complaint] = complaints(f"/dev/g /w gfs2 {GOOD}", {"/dev/g": replace(WEB, label="old:web")})
    assert "tunegfs2 -o locktable=prod:web /dev/g" in complaint


@pytest.mark.parametrize(
    ("source", "grade"), [(f"UUID={VM_UUID}", "wrong"), ("LABEL=my\\040vm", "wrong"), ("/dev/a", "note")]
)
def test_two_disks_with_one_uuid_are_reported_but_two_paths_of_one_disk_are_not(tmp_path, source, grade):
    one, alias, copy = (tmp_path / name for name in ("one", "alias", "copy"))
    one.touch()
    copy.touch()
    alias.symlink_to(one)
    same = identities(map(str, (one, alias, copy)))
    line = f"{source} /m ocfs2 {GOOD}"
    assert complaints(line, {"/dev/b": VM}, devices={"/dev/a": same[str(one)], "/dev/b": same[str(alias)]}) == []
    [complaint] = complaints(line, {"/dev/b": VM}, devices={"/dev/a": same[str(one)], "/dev/b": same[str(copy)]})
    assert complaint.startswith(f"{grade} /dev/a and /dev/b have the same UUID")


def test_the_advice_for_a_copy_of_gfs2_gives_it_locks_of_its_own_and_the_warning_stays_until_then():
    def warnings(copy):
        seen = {"/dev/a": WEB, "/dev/b": copy, "/dev/c": Gfs2Superblock("01" * 16, "prod:web-copy")}
        lines = check_volumes(seen, (), (), driver="dlm", cluster="prod", nodes=3, devices={x: x for x in seen})
        return [line.do for line in lines if line.grade != "fine"]

    with_new_uuid = replace(WEB, uuid="02" * 16)
    for copy in (WEB, with_new_uuid):
        assert re.search(r"tunegfs2 -U .* -o locktable=prod:web-copy2 on the copy", warnings(copy)[0])
    assert warnings(replace(with_new_uuid, label="prod:web-copy2")) == []
    [foreign] = warnings(replace(with_new_uuid, label="east:web"))
    assert "locktable=prod:web-copy2 /dev/b" in foreign
    assert "Taking over a replica" in foreign


def test_a_gfs2_superblock_is_recognised():
    image = Path(__file__).parents[4] / "data" / "gfs2-superblock.gz"  # of mkfs.gfs2 -p lock_dlm -t prod:web -U ...
    with NamedTemporaryFile() as disk:
        disk.write(gzip.decompress(image.read_bytes()))
        disk.flush()
        assert asyncio.run(read_all([disk.name])) == {disk.name: WEB}


def test_advice_to_shorten_the_cluster_name_covers_gfs2_and_lvm_only_where_they_can_be_in_use():
    assert re.search("tunegfs2.*vgchange", remedies_for("corosync", "dlm").cluster)
    assert "GFS2" not in remedies_for("corosync", "classic").cluster + remedies_for("sandbox", "dlm").cluster


def verdict(text, seen):
    lines = check_volumes(seen, fstab.parse(text), (), driver="dlm", cluster="prod", nodes=3, shared_groups=["my-vg"])
    return [(line.grade, line.what, line.do.partition(" volume ")[0]) for line in lines if line.topic == "fstab"]


@pytest.mark.parametrize("options", [GOOD, ON_LVM, ON_LVM.replace("my-vg", "other")])
@pytest.mark.parametrize(
    "source", [f"UUID={VM_UUID}", r"LABEL=my\040vm", r"/dev/disk/by-label/my\x20vm", "/dev/dm-3", "/dev/my-vg/vm"]
)
def test_the_verdict_on_a_logical_volume_does_not_depend_on_its_name(source, options):
    seen = dict.fromkeys(("/dev/mapper/my--vg-vm", "/dev/dm-3", "/dev/my-vg/vm"), VM)
    found = verdict(f"{source} /m ocfs2 {options}", seen)
    assert found == verdict(f"/dev/mapper/my--vg-vm /m ocfs2 {options}", seen)
    assert bool(found) == (options != ON_LVM)


def test_the_volume_group_of_any_filesystem_is_read_from_sysfs(tmp_path, monkeypatch):
    sysfs = Sysfs(tmp_path, monkeypatch)
    sysfs.mapped("1234", "LVM-x")  # the fake sysfs looks devices up by the last path component
    (sysfs.sys / "1234" / "dm" / "name").write_text("my--vg-data\n")
    (tmp_path / "fstab").write_text("UUID=1234 /data ext4 defaults\nUUID=5678 / ext4 defaults\n")
    assert [line.volume_group for line in read_table(tmp_path / "fstab") if line.number] == ["my-vg", ""]


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (f"/dev/a\u00a0/m\u00a0ocfs2 {GOOD} 0 0", "type the line anew"),
        (f"/dev/a\u00a0/m\u00a0ocfs2\u00a0{GOOD}", "type the line anew"),
        (f"\ufeff/dev/a /m ocfs2 {GOOD}", "type the line anew"),
        (f'LABEL="my vm" /m ocfs2 {GOOD} 0 0', r"\040"),
        (f"/dev/a /srv/my vm gfs2 {GOOD} 0 0", r"\040"),
        (f"/dev/a ocfs2 {GOOD} 0 0", "MOUNTPOINT"),
    ],
)
def test_a_line_with_shifted_fields_gets_one_error_that_names_the_cause(text, advice):
    ((grade, _, do),) = verdict(text, {"/dev/a": VM})
    assert (grade, advice in do) == ("wrong", True)


def test_ocfs2_in_other_fields_of_a_line_is_not_an_error():
    text = f"/dev/b /ocfs2 ext4 defaults 0 0 # was ocfs2\nocfs2 /t tmpfs defaults\n/dev/a /a\u00a0b ocfs2 {GOOD}"
    assert not verdict(text, {"/dev/a": VM})
