"""Full and read-only filesystems are real in tests/real/vm/test_local_trouble.py."""

import os

import pytest

from libo2cb.ctl.status import directories
from libo2cb.ctl.status.directories import unwritable
from libo2cb.kernel.disks import block


@pytest.mark.parametrize(
    ("blocks", "free", "inodes", "flag", "states"),
    [
        (9000, 900, 9, 0, []),
        (9000, 0, 9, 0, ["full"]),
        (9000, 900, 0, 0, ["out of inodes"]),
        (0, 0, 9, 0, []),  # a tmpfs without a limit
        (9000, 900, 9, os.ST_RDONLY, []),  # only in the namespace of the command
    ],
)
def test_a_directory_that_is_not_there_yet_is_judged_by_its_parent(
    monkeypatch, tmp_path, *, blocks, free, inodes, flag, states
):
    usage = os.statvfs_result((4096, 4096, blocks, free, free, 99, inodes, inodes, flag, 255))
    monkeypatch.setattr(os, "statvfs", {tmp_path.resolve(): usage}.get)
    assert [state for _, state in unwritable([tmp_path / "new"], os.getpid())] == states


@pytest.mark.parametrize(("is_ext4", "free", "full"), [(True, 9000, False), (True, 4096, True), (False, 9000, True)])
def test_the_space_that_ext4_keeps_for_root_counts(monkeypatch, tmp_path, is_ext4, free, full):
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((4096, 4096, 10**6, free, 0, 99, 9, 9, 0, 255)))
    monkeypatch.setattr(directories, "EXT4", tmp_path)
    if is_ext4:
        (of_device := tmp_path / block.by_number(tmp_path.stat().st_dev).name).mkdir()
        (of_device / "reserved_clusters").write_text("4096\n")
    assert any(unwritable([tmp_path], os.getpid())) == full
