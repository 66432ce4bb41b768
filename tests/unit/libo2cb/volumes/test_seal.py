"""Sealed mount points on this machine's own filesystem, and the package's postrm, which unseals them."""

import os
import subprocess
from pathlib import Path

import pytest

from libo2cb.volumes import fstab, seal, table
from tests.real.fence.agents import script
from tests.support.manual import ROOT


def run(*command):
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


@pytest.fixture
def home(tmp_path, monkeypatch):
    """A root directory for the mount points and the record."""
    home = tmp_path / "root"
    home.mkdir()
    if not (run("chattr", "+i", home) and run("chattr", "-i", home) and run("unshare", "--mount", "true")):
        pytest.skip("needs root, and a filesystem with the immutable flag")
    monkeypatch.setattr(seal, "RECORD", home / "var/lib/ocfs2-controld/sealed")
    monkeypatch.setattr(seal, "LIBVIRT", f"{home}/libvirt")
    monkeypatch.setattr(table, "FSTAB", tmp_path / "fstab")
    monkeypatch.setattr(table, "UNITS_ROOT", tmp_path)
    yield home
    run("umount", home / "vm")
    run("chattr", "-R", "-f", "-i", home)


def sealed_with(home, *points, binds=()):
    escaped = {it: str(home / it).replace(" ", r"\040").replace("\n", r"\012") for it in (*points, *binds)}
    lines = [f"LABEL={n} {escaped[it]} ocfs2 {fstab.FSTAB_OPTIONS}" for n, it in enumerate(points)]
    lines += [f"{home}/vm/{it} {escaped[it]} none bind,_netdev" for it in binds]
    table.FSTAB.write_text("\n".join((*lines, f"tmpfs {home}/other tmpfs defaults")))
    assert seal.main() is None


def is_writable(path):
    return os.access(path, os.W_OK)


def test_empty_mount_points_refuse_writes_and_those_with_files_are_left_alone(home):
    for name in ("vm/images/100", "www", "used/below", "other"):
        (home / name).mkdir(parents=True)
    (home / "used/below/upload").touch()
    (home / "empty.conf").touch()
    (home / "own.conf").write_text("x")
    sealed_with(home, "vm", "used", "new/volume", binds=("www", "empty.conf", "own.conf", "unmade"))
    with pytest.raises(PermissionError):
        (home / "vm/upload").touch()
    assert not any(is_writable(home / it) for it in ("vm/images/100", "www", "new/volume", "empty.conf"))
    assert all(is_writable(home / it) for it in ("used", "used/below", "own.conf", "other", "new"))
    assert not (home / "unmade").exists(), "it may have to be a file"


def test_the_directory_under_a_mount_is_sealed_and_a_purge_unseals_only_that(home):
    odd = "a b\n'$(c)*"
    (home / "vm/below").mkdir(parents=True)
    assert run("mount", "-t", "tmpfs", "tmpfs", home / "vm")
    (home / "vm/file").touch()
    sealed_with(home, "vm", odd)
    assert (is_writable(home / "vm"), is_writable(home / odd)) == (True, False)
    assert run("umount", home / "vm")
    assert not is_writable(home / "vm/below")

    assert run("mount", "-t", "tmpfs", "tmpfs", home / "vm")
    is_flagged = run("chattr", "+i", home / "vm")  # tmpfs has the flag from Linux 6.0 on
    seal.RECORD.write_bytes(seal.RECORD.read_bytes().replace(os.fsencode(home), b""))
    purge = subprocess.run(
        ("sh", ROOT / "debian/ocfs2-controld.postrm", "purge"),
        env={"DPKG_ROOT": str(home), "PATH": os.environ["PATH"]},
        capture_output=True,
        check=False,
    )
    assert (purge.returncode, b"immutable" in purge.stderr) == (0, False)
    assert is_writable(home / "vm") != is_flagged
    assert run("umount", home / "vm")
    assert all(is_writable(home / it) for it in ("vm", "vm/below", odd))


def test_the_folders_of_libvirt_stay_writable_also_behind_a_link(home):
    for name in ("libvirt/qemu/save", "images", "vm"):
        (home / name).mkdir(parents=True)
    (home / "libvirt/images").symlink_to(home / "images")
    sealed_with(home, "vm", "images", binds=("libvirt/qemu/save",))
    assert [is_writable(home / it) for it in ("vm", "images", "libvirt/qemu/save")] == [False, True, True]


def test_a_directory_is_unsealed_once_a_package_owns_it(home, tmp_path, monkeypatch):
    sealed_with(home, "vm", "www")
    script(tmp_path / "dpkg-query", f"echo 'apache2, nginx: {home}/www'; exit 1")
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    sealed_with(home, "vm", "www")
    assert (is_writable(home / "www"), seal.recorded()) == (True, [f"{home}/vm"])


@pytest.mark.skipif(not Path("/var/lib/dpkg/status").exists(), reason="needs dpkg")
def test_dpkg_is_asked_for_each_directory_by_its_exact_name():
    points = ["/usr/share", "/usr/sh*", "/usr/share/no package"]
    assert seal._needed_by_packages(points, set()) == {"/usr/share"}


def test_a_filesystem_without_the_flag_is_no_error(home):
    (home / "vm").mkdir()
    assert run("mount", "-t", "ramfs", "ramfs", home / "vm")
    sealed_with(home, "vm/volume")
    assert (is_writable(home / "vm/volume"), seal.recorded()) == (True, [])


def test_a_mount_point_within_a_filesystem_that_is_not_mounted_is_not_made(home):
    sealed_with(home, "vm", "vm/inner", "other/volume")
    assert sorted(it.name for it in home.iterdir()) == ["var", "vm"]
    assert not [*(home / "vm").iterdir()]
