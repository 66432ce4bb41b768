"""Whose limit a device has, on a directory in place of sysfs. tests/real/vm/images has the real one."""

import json
import mmap

import pytest

from libo2cb.kernel.disks.dirty_limit import DirtyLimits

NONE, OURS = ("1000000", "0"), ("10000", "1")


class Node:
    def __init__(self, home):
        self.home, self.disk = home, home / "sdb"
        (self.disk / "bdi").mkdir(parents=True)
        self.files = [self.disk / "bdi" / name for name in ("max_ratio_fine", "strict_limit")]
        self.set(NONE)

    def set(self, values):
        for file, value in zip(self.files, values, strict=True):
            file.write_text(value)

    def daemon(self, limit=100, threshold=10_000):
        (self.home / "vmstat").write_text(f"nr_dirty 3\nnr_dirty_threshold {(threshold << 20) // mmap.PAGESIZE}\n")
        return DirtyLimits(limit << 20, self.home, self.home / "vmstat")

    def after(self, *devices, **mebibytes):
        assert not self.daemon(**mebibytes).apply(devices)
        return tuple(file.read_text() for file in self.files)


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


def test_the_limit_follows_the_memory_the_key_and_the_mounts_across_restarts(node):
    assert node.after(node.disk) == OURS
    assert node.after(node.disk, threshold=1000) == ("100000", "1")
    assert node.after(node.disk, threshold=50) == ("250000", "1")
    assert node.after(node.disk, limit=0) == NONE
    assert node.after(node.disk) == OURS
    assert node.after() == NONE


@pytest.mark.parametrize("theirs", [("50000", "0"), ("50000", "1"), ("1000000", "1"), ("10000", "0")])
@pytest.mark.parametrize("after_ours", [False, True])
def test_an_administrators_limit_stays(node, theirs, after_ours):
    node.after(*([node.disk] if after_ours else []))
    node.set(theirs)
    assert node.after(node.disk) == node.after() == theirs


def test_a_partition_is_limited_by_its_disk_and_a_damaged_note_is_ignored(node):
    (node.disk / "sdb1/partition").mkdir(parents=True)
    (node.home / "dirty-limits").write_text("[1")
    assert node.after(node.disk / "sdb1") == OURS


def test_an_older_kernel_is_left_alone_and_a_failure_is_only_returned(node):
    limits = node.daemon()
    (node.home / "vmstat").unlink()
    assert len(limits.apply([node.disk])) == 1
    node.files[1].unlink()
    assert not node.daemon().apply([node.disk])
    assert not node.files[1].exists()


@pytest.mark.parametrize("limit", [1, 64, 256])
def test_the_kernel_rounds_no_share_to_nothing_from_2_gib_to_4_tib(node, limit):
    for memory in (2048 << doublings for doublings in range(12)):
        share, _ = node.after(node.disk, limit=limit, threshold=memory // 5)
        assert int(share) * 1024 // 1_000_000 >= 1, memory


def test_too_small_a_share_of_an_earlier_release_is_corrected(node):
    node.set(("312", "1"))
    (node.home / "dirty-limits").write_text(json.dumps({str(node.disk / "bdi"): 312}))
    assert node.after(node.disk, limit=256, threshold=800 << 10) == ("1000", "1")
