"""The notes on disk images. tests/real/vm/images has an open image on a real GFS2."""

import pytest

from libo2cb.ctl.check.images import check_libvirt, check_storages
from libo2cb.volumes import fstab

MOUNTS = fstab.parse("/dev/a / ext4 rw\n/dev/b /srv/vm ocfs2 rw\n/dev/c /srv/vm/g gfs2 rw")
OTHERS = "dir: local\n\tpath /var/lib/vz\n\nlvmthin: local-lvm\n\tthinpool data\n\n"


@pytest.mark.parametrize(
    ("section", "advice"),
    [
        ("ocfs2: vm\n\tpath /srv/vm\n\tcontent rootdir,images", "pvesm set vm --format qcow2"),
        ("dir: old\n#\tformat qcow2\n  path /srv/vm/pve/", "pvesm set old --format qcow2"),
        ("ocfs2: vm\n\tpath /srv/vm\n\tformat qcow2", ""),
        ("ocfs2: vm\n\tpath /srv/vm\n\tcontent rootdir,iso", ""),
        ("ocfs2: vm\n\tpath /srv/vm2", ""),
        ("ocfs2: g\n\tpath /srv/vm/g\n\tformat qcow2", "move the images to OCFS2 or to logical volumes"),
        ("dir: g\n\tpath /srv/vm/g\n\tcontent backup", ""),
        ("ocfs2: vm\n\tpath /srv/vm\n\tcontent iso,vm-vol", "pvesm set vm --format qcow2"),
        ("ocfs2: vm\n\tpath /srv/vm\n\tcontent vm-state,ct-vol", ""),
        ("dir: g\n\tpath /srv/vm/g\n\tcontent ct-vol", "move the images to OCFS2 or to logical volumes"),
        ("dir: g\n\tpath /srv/vm/g\n\tcontent vm-state", "move the images to OCFS2 or to logical volumes"),
    ],
)
def test_a_storage_is_noted_if_its_new_guests_would_be_exposed(section, advice):
    lines = check_storages(f"{OTHERS}{section}\n\n{OTHERS}", MOUNTS)
    assert "".join(line.do.partition(":")[0] for line in lines) == advice


@pytest.mark.parametrize("place", ["etc", "run"])
@pytest.mark.parametrize(
    ("disk", "named"),
    [
        ("<driver type='raw' cache='writethrough'/><source file='/srv/vm/ledger'/>", True),
        ("<source pool='vm' volume='ledger'/>", True),
        ("<driver name='qemu'/><source file='{root}/images/ledger'/>", True),
        ("<source file='{root}/loop/ledger'/>", False),
        ("<source file='/srv/vm2/ledger'/>", False),
        ("<source file='/srv/vm/ledger'/><readonly/>", False),
        ("<driver type='qcow2'/><source file='/srv/vm/ledger'/>", False),
    ],
)
def test_a_raw_disk_that_a_libvirt_guest_writes_on_ocfs2_is_named(tmp_path, place, disk, named):
    domain = f"<domain><name>shop</name><devices><disk>{disk.format(root=tmp_path)}</disk></devices></domain>"
    for name, text in {
        "qemu/shop.xml": domain if place == "etc" else f"<domstatus>{domain}</domstatus>",
        "qemu/broken.xml": "<domain",
        "storage/vm.xml": "<pool><name>vm</name><target><path>/srv/vm</path></target></pool>",
    }.items():
        (file := tmp_path / place / "libvirt" / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    (tmp_path / "images").symlink_to("/srv/vm")
    (tmp_path / "loop").symlink_to("loop")
    assert [line.what.endswith("/ledger") for line in check_libvirt(MOUNTS, tmp_path)] == ([True] if named else [])


@pytest.mark.parametrize(
    ("driver", "path", "remedies"),
    [
        ("type='qcow2' cache='none'", "/srv/vm/a", ["set"]),
        ("type='qcow2' cache='directsync'", "/srv/vm/a", ["set"]),
        ("type='qcow2' cache='unsafe'", "/srv/vm/a", ["set"]),
        ("type='raw' cache='none'", "/srv/vm/a", ["convert", "set"]),
        ("type='qcow2' cache='none'", "/var/lib/a", []),
        ("type='qcow2' cache='writeback'", "/srv/vm/a", []),
        ("type='qcow2' cache='writethrough'", "/srv/vm/a", []),
        ("type='qcow2' cache='default'", "/srv/vm/a", []),
    ],
)
def test_an_unsafe_cache_mode_is_named_while_its_guest_is_off(tmp_path, driver, path, remedies):
    disk = f"<disk><driver {driver}/><source file='{path}'/></disk>"
    (file := tmp_path / "etc/libvirt/qemu/shop.xml").parent.mkdir(parents=True)
    file.write_text(f"<domain><name>shop</name><devices>{disk}</devices></domain>")
    lines = list(check_libvirt(MOUNTS, tmp_path))
    assert [line.do.split()[0] for line in lines] == remedies
    assert all("guest shop" in line.what and path in line.what for line in lines)


def test_with_the_module_only_gfs2_and_ignored_flushes_are_noted(tmp_path):
    disk = "<disk><driver type='raw' cache='{0}'/><source file='/srv/vm/{0}'/></disk>"
    disks = "".join(map(disk.format, ("none", "directsync", "unsafe")))
    (tmp_path / "etc/libvirt/qemu").mkdir(parents=True)
    (tmp_path / "etc/libvirt/qemu/shop.xml").write_text(f"<domain><devices>{disks}</devices></domain>")
    [line] = check_libvirt(MOUNTS, tmp_path, protected=True)
    assert line.what.endswith(": /srv/vm/unsafe (cache='unsafe')")
    [line] = check_storages("dir: vm\n\tpath /srv/vm\n\ndir: g\n\tpath /srv/vm/g", MOUNTS, protected=True)
    assert "on GFS2" in line.what
