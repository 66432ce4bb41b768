"""Filesystems that have a lockspace, and that the mount table does not list."""

import shutil
from dataclasses import replace

import pytest

from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.health.problems import DiskProbe, Lockspace, ProblemFinder
from ocfs2_controld.plugins.health.recoveries import ClusterView
from ocfs2_controld.plugins.health.sample import Disk, Filesystem, Sample
from protocol.health import Kind, Problem

VM, OTHER = "A" * 32, "B" * 32
MOUNTED = "40 20 8:16 / /vm rw - ocfs2 /dev/sdb rw\n"


class Node:
    def __init__(self, root):
        self.root, self.reader = root, KernelReader(root)
        self.write("proc/self/mountinfo", "")

    def write(self, name, text=""):
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(text)

    def in_service(self, name, device):
        self.write(f"sys/fs/ocfs2/{name}/filecheck/check")
        self.write(f"sys/class/block/{name}/dev", f"{device}\n")

    def sees(self, *lockspaces, points=()):
        sample = self.reader.read(lockspaces, {VM: points} if points else {})
        return {name: it.device for name, it in sample.filesystems.items()}, sample.changing


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


def test_a_volume_is_watched_from_its_join_until_its_lockspace_ends(node):
    assert node.sees(VM) == ({}, {VM})
    node.in_service("sdb", "8:16")
    node.write("proc/self/mountinfo", MOUNTED)
    assert node.sees(VM, points=("/vm",)) == ({VM: "8:16"}, set())
    node.write("proc/self/mountinfo", "")
    assert node.sees(VM) == ({VM: "8:16"}, set()), "after umount -l, or while the unmount writes its data"
    shutil.rmtree(node.root / "sys/fs/ocfs2/sdb")
    assert node.sees(VM) == ({VM: "8:16"}, {VM})
    assert node.sees() == ({}, set())
    assert node.sees(VM) == ({}, {VM}), "the next mount may be of another device"


def test_a_volume_in_a_container_is_found_by_elimination(node):
    node.in_service("sdb", "8:16")
    node.write("proc/self/mountinfo", MOUNTED)
    node.in_service("sdc", "8:32")
    assert node.sees(VM, OTHER, points=("/vm",)) == ({VM: "8:16", OTHER: "8:32"}, set())


def test_two_such_volumes_are_not_matched_by_guessing_and_are_no_problem(node):
    node.in_service("sdb", "8:16")
    node.in_service("sdc", "8:32")
    assert node.sees(VM, OTHER) == ({}, set())


def test_the_lockspaces_of_fsck_and_of_lvm_are_no_mounts(node):
    node.write(f"sys/class/misc/dlm_{VM}/dev")
    assert node.sees(VM, "lvm_global") == ({}, set())


@pytest.mark.parametrize(
    ("table", "flags", "changing"),
    [
        ("", "Journal Checked:          1\nJournal Live:             0\nJournal ID:               1\n", {"vm"}),
        ("", "Journal Live:             1\n", set()),
        ("", "Journal Live:             0\nMounted RO:               1\n", set()),
        ("", None, set()),
        ("40 20 8:16 / /vm rw - gfs2 /dev/sdb rw\n", "Journal Live:             0\n", set()),
    ],
)
def test_gfs2_is_in_a_mount_or_an_unmount_while_it_is_unlisted_and_has_no_live_journal(node, table, flags, changing):
    node.write("proc/self/mountinfo", table)
    for name, text in {"id": "8:16", "lock_module/block": "0", "withdraw": "0", "status": flags}.items():
        if text:
            node.write(f"sys/fs/gfs2/demo:vm/{name}", text)
    assert node.sees("vm") == ({"vm": "8:16"}, changing)


UNMOUNTING = Sample(filesystems={VM: Filesystem("8:16")}, disks={"8:16": Disk("sdb", "sdb")}, changing=frozenset({VM}))


def problems(seconds, sample=lambda _: UNMOUNTING, start=1, **probes):
    finder = ProblemFinder()
    for now in range(0, seconds + 1, 2):
        found = finder.judge(now, {VM: Lockspace(start=start)}, sample(now), **probes)
    return [problem.kind for problem in found]


def test_it_is_a_problem_after_a_minute_without_progress():
    assert (problems(58), problems(60)) == ([], [Kind.MOUNT_STUCK])
    assert problems(600, lambda now: replace(UNMOUNTING, disks={"8:16": Disk("sdb", "sdb", writes_done=now)})) == []


def test_a_stopped_lockspace_and_a_lost_disk_are_the_better_explanations():
    assert problems(600, start=None) == []
    assert problems(600, disks={"8:16": DiskProbe(error="Input/output error")}) == [Kind.DISK_FAILED]


def reading(sectors_a_second, *, mounting=False):
    def sample(now):
        disk = Disk("sdb", "sdb", sectors_read=100 + sectors_a_second * now)
        if mounting:
            return Sample(changing=frozenset({VM}), unmatched=(disk,))
        return replace(UNMOUNTING, disks={"8:16": disk})

    return sample


@pytest.mark.parametrize("mounting", [False, True], ids=["orphans", "its own journal"])
def test_reads_are_progress_but_our_test_reads_are_not(mounting):
    assert problems(900, reading(64, mounting=mounting)) == [Kind.REPLAY_RUNNING]
    assert problems(20, reading(64, mounting=mounting)) == []
    for seconds in range(60, 1000, 50):
        assert problems(seconds, reading(4, mounting=mounting)) == [Kind.MOUNT_STUCK]


def test_the_time_of_a_mount_counts_from_its_last_read():
    assert problems(170, lambda now: reading(64)(min(now, 100))) == [Kind.MOUNT_STUCK]


@pytest.mark.parametrize("kind", [Kind.REPLAY_RUNNING, Kind.REPLAY_STUCK, Kind.REPLAY_FAILED])
def test_a_mount_behind_another_nodes_replay_is_not_stuck(kind):
    assert problems(600, view=ClusterView(remote=(Problem(kind, (VM,)),))) == []
    assert problems(600, view=ClusterView(remote=(Problem(kind, (OTHER,)),))) == [Kind.MOUNT_STUCK]


def test_an_unmount_behind_this_nodes_replay_is_not_stuck():
    replaying = replace(UNMOUNTING, filesystems={VM: Filesystem("8:16", recovering=(2,))})
    assert problems(200, lambda _: replaying) == [Kind.REPLAY_RUNNING]


def test_gfs2_replays_on_the_node_that_reads_while_it_is_blocked():
    def blocked(rate):
        gfs2 = {VM: Filesystem("8:16", gfs2=True, blocked=True)}
        return lambda now: replace(reading(rate)(now), filesystems=gfs2, changing=frozenset())

    assert (problems(100, blocked(64)), problems(100, blocked(0))) == ([Kind.REPLAY_RUNNING], [])
    assert problems(900, blocked(64)) == [Kind.REPLAY_RUNNING]
    assert problems(400, blocked(0)) == problems(3700, blocked(64)) == [Kind.REPLAY_STUCK]


def test_the_disk_of_a_mount_is_found_by_its_journal(node):
    for name, device in (("sda2", "8:2"), ("dm-3", "253:3")):
        node.write(f"proc/fs/jbd2/{name}-8/info")
        node.write(f"sys/class/block/{name}/dev", device)
        node.write(f"sys/devices/{name}/stat", "0 0 77 0 0 0 0 0 0 0 0")
        node.write(f"sys/devices/{name}/inflight", "0 0")
        node.write(f"sys/devices/{name}/dm/name", "vm")
        (node.root / "sys/dev/block").mkdir(parents=True, exist_ok=True)
        (node.root / "sys/dev/block" / device).symlink_to(f"../../devices/{name}")
    node.write("proc/fs/ext4/sda2/options")
    assert [(disk.name, disk.sectors_read) for disk in node.reader.read([VM], {}).disks_of(VM)] == [("dm-3", 77)]
