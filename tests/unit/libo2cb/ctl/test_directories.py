"""Full and read-only filesystems are real in tests/real/vm/test_local_trouble.py."""

import os

import pytest

from libo2cb.ctl.directories import unwritable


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
