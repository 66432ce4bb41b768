"""Volumes a and b are logical volumes on one disk, and c has an NVMe namespace."""

import pytest

from ocfs2_controld.plugins.health.refused_writes import RefusedWrites
from ocfs2_controld.plugins.health.sample import Filesystem

VOLUMES = {"a": Filesystem("254:1"), "b": Filesystem("254:2"), "c": Filesystem("259:0")}
FULL = "critical space allocation error, dev sdb, sector 8 op 0x1:(WRITE) flags 0x800 phys_seg 1 prio class 2"


@pytest.fixture
def daemon(tmp_path):
    (tmp_path / "sys/dev/block").mkdir(parents=True)
    for name, number in {"sdb": "8:16", "dm-1": "254:1", "dm-2": "254:2", "nvme0n1": "259:0"}.items():
        (tmp_path / name / "slaves").mkdir(parents=True)
        (tmp_path / name / "dev").write_text(number)
        (tmp_path / "sys/dev/block" / number).symlink_to(tmp_path / name)
        if name.startswith("dm"):
            (tmp_path / name / "slaves/sdb").symlink_to(tmp_path / "sdb")
    return lambda: RefusedWrites(tmp_path, tmp_path)


def affected(finder, *messages):
    finder.read(messages)
    return "".join(problem.lockspaces[0] for problem in finder.problems(VOLUMES))


@pytest.mark.parametrize(
    ("line", "volumes"),
    [
        (FULL, "ab"),
        (FULL.replace("sdb", "nvme0c3n1"), "c"),
        ("JBD2: Detected IO errors while flushing file data on dm-1-27", "a"),
        ("Buffer I/O error on dev dm-2, logical block 9, lost async page write", "b"),
        ("device-mapper: thin: 8:16: switching pool to out-of-data-space (error IO) mode", "ab"),
        ("device-mapper: thin: 8:16: switching pool to out-of-data-space (queue IO) mode", ""),
        (FULL.replace("sdb", "sdbb"), ""),
        (FULL.replace("0x1:(WRITE)", "0x3:(DISCARD)"), ""),
        (FULL.replace("critical space allocation", "reservation conflict"), ""),
        (FULL.replace("critical space allocation", "recoverable transport"), ""),
    ],
)
def test_a_refusal_concerns_the_volumes_on_its_device(daemon, line, volumes):
    assert affected(daemon(), (5, line)) == volumes


def test_a_waiver_covers_one_volume_and_the_past_and_both_outlast_the_daemon(daemon):
    first = daemon()
    assert affected(first, (5, FULL)) == "ab"
    first.waive("a")
    assert affected(first) == affected(daemon(), (5, FULL)) == affected(daemon()) == "b"
    first.waive("b")
    assert affected(first, (6, FULL)) == "ab"


def test_only_a_later_mount_ends_the_finding(daemon):
    log = [(4, "dlm: b: joining the lockspace group..."), (5, FULL), (6, "dlm: a: joining the lockspace group...")]
    assert affected(daemon(), *log) == affected(daemon(), *log) == "b"


def full(finder, *messages, aborted=()):
    finder.read(messages)
    return "".join(sorted(finder.full(VOLUMES, frozenset(aborted))))


def test_a_lack_of_space_outlasts_other_errors_the_daemon_and_a_waiver_after_the_abort(daemon):
    first, other = daemon(), FULL.replace("space allocation", "target")
    assert full(first, (4, other)) == ""
    assert full(first, (5, FULL), (6, other), aborted=["254:1"]) == "ab"
    first.waive("a")
    first.waive("b")
    assert full(first) == full(daemon()) == full(daemon(), (5, FULL)) == "a"


def test_a_thin_pool_is_full_until_it_says_otherwise(daemon):
    finder, mode = daemon(), "device-mapper: thin: 8:16: switching pool to {} mode"
    mount = "dlm: a: joining the lockspace group..."
    assert full(finder, (5, mode.format("out-of-data-space (error IO)")), (6, mount)) == "ab"
    assert full(finder, (7, mode.format("write")), (8, mount)) == "b"
