"""Why the module does not work, and which kernels lack it. tests/package/test_dkms.py has the real ones."""

import pytest

from libo2cb.kernel import safe_writes
from libo2cb.system.ansible.roles.ocfs2.files import survey
from tests.support.safe_writes import RUNNING, Kernels


@pytest.fixture
def machine(tmp_path, monkeypatch):
    return Kernels(tmp_path, monkeypatch)


def test_each_step_to_a_working_module_is_advised_in_turn(machine):
    def advice():
        return safe_writes.obstacle().do

    machine.install(RUNNING, built=False)
    (machine.root / "usr/sbin/dkms").unlink()
    assert advice().startswith(f"apt-get install dkms linux-headers-{RUNNING} linux-headers-amd64 ")
    machine.file(f"lib/modules/{RUNNING}/build/Makefile")
    assert advice() == "apt-get install dkms"
    machine.file("usr/sbin/dkms")
    assert "build-module" in advice()
    machine.install(RUNNING)
    machine.file("sys/kernel/security/lockdown", "none [integrity] confidentiality")
    assert "mokutil --import" in advice()
    machine.file("sys/kernel/security/lockdown", "[none] integrity confidentiality")
    assert advice().startswith("modprobe ")
    machine.load("N")
    assert "kprobes/enabled" in advice()
    machine.load()
    assert safe_writes.obstacle() is None


@pytest.mark.parametrize(
    ("release", "packages"),
    [
        ("6.1.0-40-rt-amd64", "linux-headers-6.1.0-40-rt-amd64 linux-headers-rt-amd64"),
        ("6.12.57+deb13-cloud-arm64", "linux-headers-6.12.57+deb13-cloud-arm64 linux-headers-cloud-arm64"),
        ("6.5.0-0.deb12.4-amd64", "linux-headers-6.5.0-0.deb12.4-amd64 linux-headers-amd64"),
        ("6.14.8-2-bpo12-pve", "proxmox-headers-6.14.8-2-bpo12-pve proxmox-default-headers"),
        ("6.12.1", "linux-headers-6.12.1"),
    ],
)
def test_the_commands_and_the_role_name_the_headers_of_each_flavour(release, packages):
    assert list(safe_writes.header_packages(release)) == survey.module_packages(release)[1:] == packages.split()


@pytest.mark.parametrize(
    ("without", "with_module", "pin", "reported"),
    [
        ("6.1.0-10-amd64", "", "", True),
        ("6.12.57+deb13-amd64", "", "", True),
        ("6.1.0-9-rt-amd64", "", "", True),
        ("6.1.0-8-amd64", "", "", False),
        ("6.1.0-8-amd64", "", "6.1.0-8-amd64", True),
        (RUNNING, "", "", True),
        (RUNNING, "6.1.0-10-amd64", "", False),  # the reboot is the remedy
    ],
)
def test_a_kernel_without_the_module_is_reported_if_a_boot_may_choose_it(machine, without, with_module, pin, reported):
    machine.install(without, built=False)
    machine.file("boot/vmlinuz-9.0.0-1-amd64.dpkg-tmp")
    machine.file("etc/kernel/proxmox-boot-pin", pin)
    if with_module:
        machine.install(with_module)
    assert [without in it.why for it in safe_writes.obstacles_after_reboot()] == [True] * reported
