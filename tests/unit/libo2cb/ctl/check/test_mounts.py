"""Mounts without cluster locks, and files in bare mount points. Real ones are in tests/real/vm/test_daily_use.py."""

import gzip
import os
import subprocess

import pytest

from libo2cb.ctl.check.mounts import check_mounts, check_read_only
from libo2cb.kernel import gfs2_sysfs
from libo2cb.kernel.mounts import mountinfo_lines
from libo2cb.status.verdict import findings
from libo2cb.volumes import bare, fstab, lockless, table
from protocol.frozen import replace
from tests.support.manual import ROOT
from tests.unit import samples


@pytest.fixture
def check(tmp_path, monkeypatch):
    monkeypatch.setattr(table, "MOUNTS", tmp_path / "mounts")
    monkeypatch.setattr(gfs2_sysfs, "ROOT", tmp_path)

    def run(entries="", mounts=""):
        table.MOUNTS.write_text(mounts)
        return [f"{line.grade} {line.what}; {line.do}" for line in check_mounts(fstab.parse(entries))]

    return run


def test_a_cluster_volume_without_locks_fails_and_a_local_one_does_not(check, tmp_path):
    image = gzip.decompress((ROOT / "tests/data/gfs2-superblock.gz").read_bytes())
    (tmp_path / "shared").write_bytes(image)
    (tmp_path / "local").write_bytes(image.replace(b"lock_dlm\0\0\0", b"lock_nolock"))
    for name, count in (("shared", 1), ("unreadable", 1), ("local", 0)):
        assert len(check(mounts=f"{tmp_path}/{name} /m gfs2 rw,lockproto=lock_nolock")) == count, name
    [line] = check(mounts="/dev/a /m ocfs2 rw,nocluster")
    assert line.startswith("wrong the cluster volume /dev/a is mounted on /m without cluster locks")
    [finding] = findings(replace(samples.healthy(), lockless_mounts=tuple(lockless.lockless_mounts())))
    assert (finding.verdict, finding.code) == ("ACTION", "mounted_without_locks")


def test_files_are_named_before_the_mount_and_empty_directories_are_not(check, tmp_path):
    (tmp_path / "vm/images").mkdir(parents=True)
    entry = f"/dev/a {tmp_path}/vm ocfs2 _netdev"
    assert "move" not in check(entry)[0]
    assert check(f"{entry},noauto") == []
    (tmp_path / "vm/images/upload").touch()
    for [line] in (check(entry), check(f"{entry},noauto")):
        assert f"{tmp_path}/vm/images/upload" in line
        assert "move them" in line


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_files_are_found_under_a_mount_and_those_of_the_volume_are_not(check, tmp_path):
    (point := tmp_path / "vm").mkdir()
    for name in "abcd":
        (point / name).touch()
    if subprocess.run(["mount", "-t", "tmpfs", "none", point], check=False).returncode:
        pytest.skip("cannot mount here")
    try:
        (point / "0").touch()
        [line] = check(f"/dev/a {point} ocfs2 _netdev", f"/dev/a {point} ocfs2 rw")
    finally:
        subprocess.run(["umount", point], check=True)
    assert f"{point}/a, {point}/b, {point}/c and more; {bare.how_to_move(str(point))}" in line


@pytest.mark.parametrize(
    ("entry", "mount", "warned"),
    [
        ("/dev/a /m gfs2 ro", "", True),
        ("", "ro - gfs2 /dev/a ro,rgrplvb", True),
        ("/dev/a /m gfs2 spectator,ro", "ro - gfs2 /dev/a ro,spectator", False),
        ("/m /bound gfs2 bind,ro", "ro - gfs2 /dev/a rw", False),
        ("/dev/a /m ocfs2 ro", "ro - gfs2 /dev/b ro,lockproto=lock_nolock", False),
    ],
)
def test_spectator_is_advised_for_gfs2_that_is_mounted_read_only(entry, mount, warned):
    lines = check_read_only(fstab.parse(entry), mountinfo_lines(f"40 1 8:0 / /m {mount}".encode(), ("gfs2",)))
    assert ["spectator" in line.do for line in lines] == [True] * warned
