"""Why a module does not work, now or after a reboot. tests/package/test_dkms.py has the real ones."""

import struct
import subprocess

import pytest

from libo2cb.kernel import safe_writes, secure_boot
from tests.support.safe_writes import RUNNING, TYPES, Kernels, assembled

NEXT = "6.1.0-10-amd64"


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


def test_a_cloud_kernel_has_to_go_because_grub_prefers_it(machine):
    cloud = NEXT.replace("amd64", "cloud-amd64")
    for release in (NEXT, cloud):
        machine.install(release)
    machine.file(f"boot/config-{cloud}", "# CONFIG_OCFS2_FS is not set")
    assert "apt-get purge 'linux-image-*cloud*'" in after_reboot()
    (machine.root / f"boot/vmlinuz-{cloud}").unlink()
    assert not after_reboot()


def test_secure_boot_rejects_an_unsigned_module(machine):
    machine.install(NEXT)
    machine.module(NEXT, "ocfs2_safe_writes", assembled())
    assert not after_reboot()
    machine.secure_boot("is already enrolled")
    assert "which is not signed; apt-get install openssl" in after_reboot()


def signed(machine, release, certificate="var/lib/dkms/mok.pub"):
    """Make a key as DKMS does, and install the module with a signature by it. Return the certificate."""

    def openssl(words):
        return subprocess.run(("openssl", *words.split()), cwd=machine.root, check=True, capture_output=True).stdout

    openssl("req -new -x509 -nodes -subj /CN=key -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout key -out pem")
    machine.file(certificate).write_bytes(encoded := openssl("x509 -in pem -outform DER"))
    machine.file("module").write_bytes(module := assembled(["srcversion=SAME"]))
    signature = openssl("cms -sign -binary -nocerts -noattr -outform DER -signer pem -inkey key -in module")
    trailer = struct.pack(">2xB5xI", 2, len(signature)) + b"~Module signature appended~\n"
    machine.module(release, "ocfs2_safe_writes", module + signature + trailer)
    return encoded


@pytest.mark.parametrize("release", [RUNNING, NEXT])
@pytest.mark.parametrize(
    ("mokutil_says", "is_rejected"),
    [
        ("is not enrolled", True),
        ("is already enrolled", False),
        ("is already in the built-in trusted keyring", False),
        ("is already in the enrollment request", False),
        ("", False),
    ],
)
def test_a_key_that_is_not_enrolled_is_noticed_although_the_same_source_is_loaded(
    machine, release, mokutil_says, is_rejected
):
    machine.install(release)
    machine.secure_boot(mokutil_says)
    machine.load()
    machine.file("sys/module/ocfs2_safe_writes/srcversion", "SAME")
    signed(machine, release)
    assert ("whose key is not enrolled; run `mokutil --import" in after_reboot()) == is_rejected


@pytest.mark.parametrize("mokutil_says", ["is not enrolled", "is already enrolled"])
def test_a_former_key_of_dkms_is_judged_by_the_firmwares_list(machine, mokutil_says):
    machine.install(NEXT)
    machine.secure_boot(mokutil_says)
    former, present = signed(machine, NEXT), signed(machine, RUNNING)
    assert not after_reboot(), "without that list, nothing is known"
    enrolled = machine.file("sys/firmware/efi/mok-variables/MokListRT")
    enrolled.write_bytes(present)
    assert "no longer that of DKMS; apt-get install openssl" in after_reboot()
    enrolled.write_bytes(present + former)
    assert not after_reboot()


@pytest.mark.parametrize(
    ("release", "settings", "certificate"),
    [
        ("ID=debian", "", "/var/lib/dkms/mok.pub"),
        ("ID=ubuntu\nID_LIKE=debian", "", "/var/lib/shim-signed/mok/MOK.der"),
        ('ID=linuxmint\nID_LIKE="ubuntu debian"', "mok_certificate=/ignored", "/var/lib/shim-signed/mok/MOK.der"),
        ("ID=ubuntu", "mok_signing_key=/root/key", "/var/lib/dkms/mok.pub"),
        ("ID=ubuntu", "mok_signing_key=/root/key\nmok_certificate='/root/der'", "/root/der"),
    ],
)
def test_the_certificate_is_chosen_as_dkms_does(machine, release, settings, certificate):
    machine.file("var/lib/shim-signed/mok/MOK.der")
    machine.file("etc/os-release", release)
    machine.file("etc/dkms/framework.conf", settings)
    assert secure_boot.certificate(machine.root) == certificate


@pytest.mark.parametrize(("loaded", "is_outdated"), [("NEW", False), ("OLD", True), (None, True)])
def test_a_loaded_module_is_compared_with_the_installed_one(machine, loaded, is_outdated):
    machine.module(RUNNING, "ocfs2_safe_writes", assembled(["srcversion=NEW"]))
    assert not safe_writes.is_outdated("ocfs2")
    machine.load()
    if loaded:
        machine.file("sys/module/ocfs2_safe_writes/srcversion", loaded)
    assert safe_writes.is_outdated("ocfs2") == is_outdated
