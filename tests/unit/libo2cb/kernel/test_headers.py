"""Which kernel boots next, and whether headers follow it. tests/package/test_dkms.py has Debian's own packages."""

from pathlib import Path

import pytest

import libo2cb.system
from libo2cb.kernel import headers
from libo2cb.system.ansible.roles.ocfs2.files import survey
from tests.support.safe_writes import RUNNING, Kernels

STABLE = ("linux-image-amd64", "6.12.57-1", "linux-image-6.12.57+deb13-amd64")
BACKPORTED = ("linux-image-amd64", "7.3.11-1~bpo13+1", "linux-image-7.3.11+deb13-amd64")
OF_DEBIAN_12 = ("linux-image-amd64", "6.1.153-1", "linux-image-6.1.0-40-amd64")
NEWER_SERIES = ("linux-image-6.12-amd64", "6.12.57-1~deb12u1", "linux-image-6.12.57+deb12-amd64")
REAL_TIME = ("linux-image-rt-amd64", "6.12.57-1", "linux-image-6.12.57+deb13-rt-amd64")
OF_PROXMOX = ("proxmox-kernel-6.14", "6.14.11-4~bpo12+1", "proxmox-kernel-6.14.11-4-pve-signed")
OPT_IN = ("proxmox-kernel-6.17", "6.17.2-1", "proxmox-kernel-6.17.2-1-pve-signed")


@pytest.fixture
def machine(tmp_path, monkeypatch):
    return Kernels(tmp_path, monkeypatch)


def add_series(machine, name, version, kernel, **state):
    machine.install(kernel.split("-", 2)[2].removesuffix("-signed"))
    machine.package(kernel, version)
    machine.package(name, version, f"firmware-a, {kernel} (= {version}) | {kernel}-unsigned", **state)
    if name == OF_PROXMOX[0]:
        machine.package("proxmox-default-kernel", "2.0.0", name)


@pytest.mark.parametrize(
    ("series", "twins", "lacking"),
    [
        ([STABLE], {}, "linux-headers-amd64"),
        ([STABLE], {"linux-headers-amd64": "6.12.57-1"}, ""),
        ([STABLE], {"linux-headers-amd64": "6.12.48-1"}, ""),  # apt is half way through an update
        ([STABLE], {"linux-headers-amd64": "7.3.11-1~bpo13+1"}, "linux-headers-amd64=6.12.57-1"),
        ([BACKPORTED], {}, "linux-headers-amd64/trixie-backports"),
        ([BACKPORTED], {"linux-headers-amd64": "6.12.57-1"}, "linux-headers-amd64/trixie-backports"),
        ([BACKPORTED], {"linux-headers-amd64": "7.3.11-1~bpo13+1"}, ""),
        ([OF_DEBIAN_12, NEWER_SERIES], {"linux-headers-amd64": "6.1.153-1"}, "linux-headers-6.12-amd64"),
        ([OF_DEBIAN_12, NEWER_SERIES], {"linux-headers-6.12-amd64": "6.12.57-1~deb12u1"}, ""),
        ([REAL_TIME], {"linux-headers-amd64": "6.12.57-1"}, "linux-headers-rt-amd64"),
        ([OF_PROXMOX], {}, "proxmox-default-headers proxmox-headers-6.14"),
        ([OF_PROXMOX, OPT_IN], {"proxmox-default-headers": "2.0.0"}, "proxmox-headers-6.17"),
        ([OF_PROXMOX, OPT_IN], {"proxmox-headers-6.17": "6.17.2-1"}, "proxmox-default-headers"),
        ([], {}, ""),
    ],
)
def test_the_package_that_brings_the_next_kernels_needs_its_twin_from_the_same_suite(machine, series, twins, lacking):
    for each in series:
        add_series(machine, *each)
    for name, version in twins.items():
        machine.package(name, version)
    assert headers.lacking(machine.root, []) == lacking.split()


def test_a_twin_that_was_removed_does_not_count(machine):
    add_series(machine, *STABLE)
    machine.package("linux-headers-amd64", STABLE[1], status="deinstall ok config-files")
    assert headers.lacking(machine.root, []) == ["linux-headers-amd64"]


@pytest.mark.parametrize("cause", ["own kernel", "held", "pinned"])
def test_a_kernel_that_no_update_replaces_needs_no_twin(machine, cause):
    add_series(machine, *STABLE, status="hold ok installed" if cause == "held" else "install ok installed")
    if cause == "own kernel":
        machine.install("6.12.99")
    if cause == "pinned":
        machine.file("etc/kernel/proxmox-boot-pin", RUNNING)
    assert headers.lacking_twins(machine.root) == []


@pytest.mark.parametrize(
    ("installed", "pins", "chosen"),
    [
        ("6.1.0-10-amd64 6.1.0-11-amd64", {}, "6.1.0-11-amd64"),
        ("6.1.0-9-rt-amd64 6.1.0-8-amd64", {}, f"{RUNNING} 6.1.0-9-rt-amd64"),
        ("6.1.0-8-amd64", {"next-boot-pin": "6.1.0-8-amd64"}, f"6.1.0-8-amd64 {RUNNING}"),
        ("6.1.0-8-amd64 6.1.0-10-amd64", {"proxmox-boot-pin": "6.1.0-8-amd64"}, "6.1.0-8-amd64"),
        ("6.1.0-10-amd64", {"proxmox-boot-pin": "6.1.0-1-amd64"}, "6.1.0-10-amd64"),  # that one has been removed
    ],
)
def test_a_boot_may_choose_the_newest_kernel_unless_another_is_pinned_for_good(machine, installed, pins, chosen):
    machine.file("boot/vmlinuz-9.0.0-1-amd64.dpkg-tmp")
    for release in installed.split():
        machine.install(release)
    for name, release in pins.items():
        machine.file(f"etc/kernel/{name}", release)
    assert headers.boot_kernels(machine.root) == chosen.split()


def test_the_role_runs_this_very_file_on_its_hosts():
    source = (Path(libo2cb.system.__file__).parent / "ansible/roles/ocfs2/files/headers.py").read_text()
    assert source == Path(headers.__file__).read_text()
    on_a_bare_machine = source.replace('Path("/")', 'Path("/nonexistent")')
    assert survey.module_packages(["absent"], on_a_bare_machine)[0] == "dkms"
    assert survey.module_packages([], on_a_bare_machine) == []
