"""Why a module does not work, now or after a reboot. tests/package/test_dkms.py has the real ones."""

import pytest

from libo2cb.kernel import module_files, safe_writes
from tests.support.safe_writes import RUNNING, TYPES, Kernels, assembled

NEXT = "6.1.0-10-amd64"
SIGNED = {"sig_id": ["PKCS#7"], "sig_key": ["AB:CD"]}


@pytest.fixture
def machine(tmp_path, monkeypatch):
    return Kernels(tmp_path, monkeypatch)


def after_reboot(fstype="ocfs2"):
    return " ".join(f"{it.why}; {it.do}" for it in safe_writes.obstacles_after_reboot(fstype))


@pytest.mark.parametrize("fstype", TYPES)
def test_each_step_to_a_working_module_is_advised_in_turn(machine, fstype):
    def advice():
        return safe_writes.obstacle(fstype, was_tried=True).do

    machine.install(RUNNING, built=False)
    machine.package(f"linux-image-{RUNNING}")
    machine.package("linux-image-amd64", depends=f"linux-image-{RUNNING}")
    (machine.root / "usr/sbin/dkms").unlink()
    assert advice().startswith(f"apt-get install dkms linux-headers-{RUNNING} linux-headers-amd64 (")
    machine.headers(RUNNING)
    assert advice() == "apt-get install dkms linux-headers-amd64"
    machine.file("usr/sbin/dkms")
    assert "build-module" in advice()
    machine.install(RUNNING)
    machine.secure_boot()
    assert "mokutil --import /var/lib/dkms/mok.pub" in advice()
    machine.file("etc/dkms/framework.conf.d/site.conf", '# mok_certificate=/no\nmok_certificate="/root/site.der"')
    assert "mokutil --import /root/site.der" in advice()
    machine.secure_boot("is already enrolled")
    assert advice().startswith(f"modprobe {fstype}_safe_writes")
    machine.load("N", fstype)
    assert "kprobes/enabled" in advice()
    machine.load("Y", fstype)
    assert safe_writes.obstacle(fstype) is None


def test_the_module_of_gfs2_is_missed_only_once_gfs2_is_loaded_or_if_it_could_not_follow(machine):
    assert safe_writes.obstacle("gfs2") is None
    machine.install(RUNNING, built=False)
    assert "is not built" in safe_writes.obstacle("gfs2").why
    machine.install(RUNNING)
    machine.file("sys/module/gfs2/refcnt")
    assert "is not loaded" in safe_writes.obstacle("gfs2").why


def test_an_empty_file_is_no_module(machine):
    machine.install(NEXT)
    machine.headers(NEXT)
    machine.module(NEXT, "ocfs2_safe_writes", b"")
    assert (f"is not built for the kernel {NEXT}" in after_reboot(), after_reboot("gfs2")) == (True, "")


@pytest.mark.parametrize(
    ("filesystem", "lacks"),
    [
        (["opens", "old_way"], ""),
        (["opens", "new_way"], ""),
        (["opens"], "old_way"),
        (["also_opens", "opens.isra.0", "new_way"], "opens"),
        (None, ""),  # its file cannot be read
    ],
)
def test_the_next_kernel_has_to_have_the_functions_that_the_module_attaches_to(machine, filesystem, lacks):
    machine.install(NEXT)
    machine.module(NEXT, "ocfs2_safe_writes", assembled(["needs=opens", "needs=old_way|new_way"]))
    machine.module(NEXT, "ocfs2", b"\x7fELF\x02\x01" if filesystem is None else assembled(functions=filesystem))
    assert f"OCFS2 of the kernel {NEXT} lacks {lacks}," in after_reboot() if lacks else not after_reboot()


def test_a_kernel_without_the_filesystem_is_named(machine):
    machine.install(NEXT)
    machine.file(f"boot/config-{NEXT}", "CONFIG_GFS2_FS=m\n# CONFIG_OCFS2_FS is not set")
    assert ("has no OCFS2" in after_reboot(), after_reboot("gfs2")) == (True, "")


def test_secure_boot_rejects_an_unsigned_module(machine):
    machine.install(NEXT)
    machine.module(NEXT, "ocfs2_safe_writes", assembled())
    assert not after_reboot()
    machine.secure_boot("is already enrolled")
    assert "which is not signed; apt-get install openssl" in after_reboot()


@pytest.mark.parametrize(
    ("mokutil_says", "loaded_key", "is_rejected"),
    [
        ("is not enrolled", None, True),
        ("is not enrolled", "12:34", True),  # DKMS has made a new key
        ("is not enrolled", "AB:CD", False),  # the kernel has the key from elsewhere
        ("is already enrolled", None, False),
        ("is already in the enrollment request", None, False),
        ("", None, False),
    ],
)
def test_secure_boot_rejects_a_key_that_is_known_not_to_be_enrolled(
    machine, monkeypatch, mokutil_says, loaded_key, is_rejected
):
    machine.install(NEXT)
    machine.secure_boot(mokutil_says)
    if loaded_key:
        machine.load()
    monkeypatch.setattr(module_files, "describe", lambda it: SIGNED if NEXT in it.parts else {"sig_key": [loaded_key]})
    assert ("whose key is not enrolled; run `mokutil --import" in after_reboot()) == is_rejected


@pytest.mark.parametrize(("loaded", "is_outdated"), [("NEW", False), ("OLD", True), (None, True)])
def test_a_loaded_module_is_compared_with_the_installed_one(machine, loaded, is_outdated):
    machine.module(RUNNING, "ocfs2_safe_writes", assembled(["srcversion=NEW"]))
    assert not safe_writes.is_outdated("ocfs2")
    machine.load()
    if loaded:
        machine.file("sys/module/ocfs2_safe_writes/srcversion", loaded)
    assert safe_writes.is_outdated("ocfs2") == is_outdated
