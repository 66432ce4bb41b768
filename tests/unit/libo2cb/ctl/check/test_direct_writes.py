"""The notes on direct writes. tests/real/vm/images has them on a real volume, also while it is frozen."""

import os
import shutil
import subprocess
from contextlib import ExitStack

import psutil
import pytest

from libo2cb.ctl.check import direct_writes
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.kernel.tasks.open_files import Writer, writers
from libo2cb.status.check_line import Grade
from libo2cb.volumes import fstab, profile


@pytest.mark.skipif(not shutil.which("mkfs.ocfs2"), reason="needs Debian's ocfs2-tools")
@pytest.mark.parametrize(
    ("options", "noted"),
    [
        ("-C 128K --cluster-name=prod", ["append-dio", "refcount"]),
        ("-C 64K --cluster-name=prod --fs-features=norefcount", ["append-dio"]),
        ("-C 4K --cluster-name=prod", ["refcount"]),
        (f"-C 128K --cluster-name=prod {profile.FEATURES}", []),
        ("-C 128K --cluster-name=other", []),
    ],
)
def test_each_risky_feature_of_a_volume_is_named_once(tmp_path, options, noted):
    image = tmp_path / "image"
    image.touch()
    os.truncate(image, 64 << 20)
    make = f"mkfs.ocfs2 -F -b 4096 -N 2 -J size=4M -L vm --cluster-stack=cman {options}"
    subprocess.run([*make.split(), image], check=True, capture_output=True, stdin=subprocess.DEVNULL)
    seen = dict.fromkeys(("/dev/sdb", "/dev/sdc"), read_superblock(image))
    lines = list(direct_writes.check_layouts(seen, "prod"))
    assert [(line.grade, line.what.partition(",")[0]) for line in lines] == [
        (Grade.NOTE, f"vm on /dev/sdb has the feature {it}") for it in noted
    ]
    copies_wrongly = "refcount" in noted and "-C 4K" not in options
    assert any("wrong data" in line.what for line in lines) is copies_wrongly
    with_module = list(direct_writes.check_layouts(seen, "prod", protected=True))
    assert len(with_module) == ("refcount" in noted)
    for line in with_module:
        assert "has shared earlier stays exposed" in line.what
        assert "wrong data" not in line.what
        assert "cp -a FILE FILE.new && sync FILE.new && mv FILE.new FILE" in line.do


def test_only_files_that_are_open_for_direct_writes_on_that_filesystem_are_found(tmp_path):
    def own(fstype):
        return [writer for writer in writers(fstype, os.O_DIRECT) if writer.pid == os.getpid()]

    modes = {"a b": os.O_RDWR | os.O_DIRECT, "c": os.O_WRONLY | os.O_DIRECT, "read": os.O_DIRECT, "cached": os.O_RDWR}
    with ExitStack() as files:
        for name, mode in modes.items():
            try:
                files.callback(os.close, os.open(tmp_path / name, mode | os.O_CREAT))
            except OSError as error:
                pytest.skip(f"no direct I/O in {tmp_path}: {error}")
        above = [it for it in psutil.disk_partitions(all=True) if tmp_path.is_relative_to(it.mountpoint)]
        fstype = max(reversed(above), key=lambda it: len(it.mountpoint)).fstype
        assert own(fstype) == [(os.getpid(), psutil.Process().name()[:15], (f"{tmp_path}/a b", f"{tmp_path}/c"))]
        assert own("ocfs2") == []
    assert own(fstype) == []


def test_processes_of_one_program_with_the_same_files_share_a_note(monkeypatch):
    found = [Writer(7, "kvm", ("/srv/a",)), *(Writer(pid, "db", ("/srv/b",)) for pid in (8, 9))]
    monkeypatch.setattr(direct_writes, "writers", lambda *_: found)
    lines = direct_writes.check_writers(fstab.parse("/dev/sdb /srv ocfs2 rw"))
    assert [line.what.partition(" open")[0] for line in lines] == ["kvm (pid 7) has /srv/a", "db (pid 8, 9) has /srv/b"]
    assert not list(direct_writes.check_writers(fstab.parse("/dev/sdb /srv gfs2 rw")))
