"""When the package refuses an update. tests/package/test_dkms.py has dpkg, and the real previous release."""

import pytest

from libo2cb.config import parse
from libo2cb.ctl.check import update
from libo2cb.volumes import cached_disks, table
from tests.support.safe_writes import RUNNING, Kernels

OCFS2, GFS2 = "/dev/a /srv/vm ocfs2 rw", "/dev/b /srv/web gfs2 rw"
NEXT = "6.1.0-10-amd64"


@pytest.fixture
def machine(tmp_path, monkeypatch):
    monkeypatch.setattr(cached_disks, "of_shared_groups", list)
    return Kernels(tmp_path, monkeypatch)


def objections(keys=""):
    config = parse(f'engine.kind = "corosync"\nkernel.driver = "dlm"\n{keys}')
    return " ".join(f"{why}; {do}" for why, do in update.objections(config, is_booted=True))


@pytest.mark.parametrize("fstab", [OCFS2, GFS2])
def test_a_module_that_cannot_be_built_refuses_the_update_until_it_can_or_is_waived(machine, fstab):
    assert not objections(), "a node without volumes needs none"
    machine.file("etc/fstab", fstab)
    (machine.root / "usr/sbin/dkms").unlink()
    assert f"apt-get install dkms linux-headers-{RUNNING}" in objections()
    assert "safe_writes = false" in objections()
    assert not objections("kernel.safe_writes = false")
    machine.file("usr/sbin/dkms")
    machine.headers(RUNNING)
    assert not objections()


def test_a_module_that_works_has_to_be_built_again_for_the_next_boot(machine):
    machine.file("etc/fstab", OCFS2)
    machine.load()
    machine.install(NEXT)
    assert f"cannot be built for the kernel {NEXT}" in objections()
    machine.headers(NEXT)
    assert not objections()


@pytest.mark.parametrize(
    ("mokutil_says", "is_loaded", "is_refused"),
    [("is not enrolled", False, True), ("", False, True), ("is already enrolled", False, False), ("", True, False)],
)
def test_with_secure_boot_the_key_has_to_be_accepted(machine, mokutil_says, is_loaded, is_refused):
    machine.file("etc/fstab", GFS2)
    machine.headers(RUNNING)
    machine.secure_boot(mokutil_says)
    if is_loaded:
        machine.load(fstype="ocfs2")
    assert ("mokutil --import" in objections()) == is_refused


@pytest.mark.parametrize("use", ["volume", "shared group"])
def test_a_cache_about_which_nobody_has_answered_refuses_the_update(machine, monkeypatch, use):
    disk = machine.file("sys/block/sdb/size").parent
    waiver = "kernel.safe_writes = false\n"
    monkeypatch.setattr(table, "device_of", lambda _: disk)
    monkeypatch.setattr(cached_disks, "cached_array_disks", lambda device: [device])
    machine.file("etc/fstab", OCFS2.replace("rw", "ro"))
    assert not objections(waiver)
    if use == "volume":
        machine.file("etc/fstab", OCFS2)
    else:
        monkeypatch.setattr(cached_disks, "of_shared_groups", lambda: [disk])
    assert "write cache is reported for /dev/sdb" in objections(waiver)
    for answer in ("true", "false"):
        assert f"cache_survives = {answer}" in objections(waiver)
        assert not objections(f'{waiver}fencing = {{ kind = "manual", cache_survives = {answer} }}')
