"""Which units of a boot are started again. tests/real/vm/test_mount_retry.py has the real systemd."""

from errno import EAGAIN, EIO
from functools import partial
from itertools import pairwise
from pathlib import Path

import pytest

from libo2cb.kernel.disks import labels
from libo2cb.status.schema import CrashLoop, RefusedJoin, Wait
from libo2cb.volumes import boot, fstab, table
from libo2cb.volumes.retry import Attempt, Role, Watch, cluster_obstacle, decide, without_backoff
from tests.unit import samples

FAILED, ACTIVE, ENDED, UNDER_WAY = Attempt.FAILED, Attempt.ACTIVE, Attempt.ENDED, Attempt.UNDER_WAY
SERVICE = Watch(Role.DEPENDENT, frozenset({"m"}))


def starts(seconds, disk_at=0, admitted_at=0):
    """When a mount is started that always fails within a second."""
    watched, found = {"m": Watch()}, []
    for now in range(seconds):
        missing, held = ["m"] if now < disk_at else [], ["m"] if now < admitted_at else []
        watched, start = decide(watched, {"m": FAILED}, now, without_disk=missing, held=held)
        found += [now] * len(start)
    return found


def test_the_pause_doubles_up_to_five_minutes_and_the_boot_never_gives_up():
    pauses = [later - earlier - 1 for earlier, later in pairwise(starts(20_000))]
    assert pauses == [10, 20, 40, 80, 160, *[300] * 65]


@pytest.mark.parametrize(("errno", "ago", "pause"), [(EAGAIN, 2, 10), (EAGAIN, 60, 80), (EIO, 2, 80)])
def test_the_pause_does_not_grow_while_a_mount_is_held_back(errno, ago, pause):
    report = samples.ocfs2(refused_joins=(RefusedJoin(lockspace="web", errno=errno, why="", ago=ago, at=""),))
    watched = without_backoff(dict.fromkeys(("web", "vm"), Watch(repeats=4)), ["web"], report)
    assert (watched["web"].pause, watched["vm"].pause) == (pause, 80)


@pytest.mark.parametrize(
    ("fstype", "linked_as", "may_be_held"),
    [
        ("ocfs2", "0a1b2c3d-0000-0000-0000-00000000000f", True),
        ("ocfs2", "77777777-0000-0000-0000-00000000000f", False),
        ("ocfs2", None, True),
        ("gfs2", "77777777-0000-0000-0000-00000000000f", True),
    ],
)
def test_a_refusal_shortens_no_pause_of_another_volume(tmp_path, monkeypatch, fstype, linked_as, may_be_held):
    (tmp_path / "by-uuid").mkdir()
    if linked_as:
        (tmp_path / "by-uuid" / linked_as).symlink_to("../../dm-3")
    monkeypatch.setattr(labels, "uuid_of", partial(labels.uuid_of, disks=tmp_path))
    monkeypatch.setattr(table, "device_of", lambda _source: Path("/sys/devices/virtual/block/dm-3"))
    (entry,) = fstab.parse(f"/dev/mapper/vm /srv {fstype} _netdev 0 0\n")
    refusal = RefusedJoin(lockspace="0A1B2C3D00000000000000000000000F", errno=EAGAIN, why="", ago=1, at="")
    assert boot._may_be_held(entry, samples.ocfs2(refused_joins=(refusal,))) == may_be_held
    assert not boot._may_be_held(entry, samples.ocfs2())


def test_a_disk_that_appears_is_tried_at_once():
    assert starts(1020, disk_at=1000)[-3:] == [917, 1000, 1011]


def test_nothing_is_tried_while_the_cluster_would_not_admit_it():
    assert starts(1020, admitted_at=1000) == [1000, 1011]


@pytest.mark.parametrize(
    ("mount", "service", "watched", "start"),
    [
        (FAILED, FAILED, "m s", "m"),
        (UNDER_WAY, FAILED, "m s", ""),
        (ACTIVE, FAILED, "", "s"),
        (ACTIVE, UNDER_WAY, "", ""),
        (ACTIVE, ENDED, "", ""),
        (ENDED, FAILED, "", ""),
    ],
)
def test_a_service_follows_its_mount_unless_either_was_stopped(mount, service, watched, start):
    decision = decide({"m": Watch(), "s": SERVICE}, {"m": mount, "s": service}, 0)
    assert (list(decision.watched), decision.start) == (watched.split(), start.split())


def test_a_service_does_not_bring_up_a_mount_with_noauto():
    assert decide({"s": SERVICE}, {"m": FAILED, "s": FAILED}, 0) == ({}, [])


def test_services_wait_for_another_volume_only_if_that_has_its_disk():
    watched, attempts = {"other": Watch(), "s": SERVICE}, {"m": ACTIVE, "other": UNDER_WAY, "s": FAILED}
    assert decide(watched, attempts, 0).start == []
    assert decide(watched, attempts, 0, without_disk=["other"]).start == ["s"]


@pytest.mark.parametrize(("mount", "start"), [(UNDER_WAY, ["corosync"]), (ENDED, [])])
def test_corosync_is_repeated_only_for_a_mount(mount, start):
    watched = {"m": Watch(), "corosync": Watch(Role.PREREQUISITE)}
    assert decide(watched, {"m": mount, "corosync": FAILED}, 0).start == start


def test_what_holds_a_mount_back():
    calm = samples.healthy().ocfs2
    assert not cluster_obstacle(calm)
    assert cluster_obstacle(None)
    assert cluster_obstacle(samples.dead().ocfs2)
    for field in ("up", "quorate"):
        assert cluster_obstacle(calm.model_copy(update={"engine": calm.engine.model_copy(update={field: False})}))


@pytest.mark.parametrize(
    ("options", "ends_in", "holds"),
    [
        ("rw", 60, True),
        ("ro", 60, False),
        ("errors=panic", 60, False),
        ("rw", None, False),
        ("errors=panic", None, True),
    ],
)
def test_a_hold_after_crashes_concerns_only_the_mounts_that_the_daemon_refuses(monkeypatch, options, ends_in, holds):
    monkeypatch.setattr(table, "device_of", str)
    report = samples.ocfs2(crash_loops=(CrashLoop(lockspace="F", device="/dev/sdb", crashes=3, ends_in=ends_in),))
    held, other = fstab.parse(f"/dev/sdb /srv/vm ocfs2 {options}\n/dev/sdc /srv/web ocfs2 {options}")
    assert (bool(boot._crash_loop(report, held)), boot._crash_loop(report, other)) == (holds, None)


def test_a_fenced_boot_gives_up(monkeypatch):
    fenced = samples.ocfs2(waits=(Wait(what="", seconds=9, why="", code="self_fenced"),))
    monkeypatch.setattr(boot, "ask_daemon", lambda: fenced)
    assert boot.look(None, {"m": Watch()}) == {}
