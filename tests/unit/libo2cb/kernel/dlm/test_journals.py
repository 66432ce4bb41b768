"""What sysfs and the kernel's log say about GFS2's journals. test_gfs2_replay.py has real kernels."""

import pytest

from libo2cb.kernel.dlm.calls import Calls, StampedLine
from libo2cb.kernel.dlm.journals import JournalWatch
from libo2cb.kernel.dlm.real import RealDlm

JOIN = "dlm: a/b.1: joining the lockspace group..."
BEGUN = "gfs2: fsid=demo:a_b.1.0: jid=1: Replaying journal...0x4 to 0x9"
ENDED = "gfs2: fsid=demo:a_b.1.0: jid=1: Journal replayed in 9ms [jlck:0ms, jhead:5ms, tlck:0ms, replay:3ms]"


def stamped(seconds, text):
    line = StampedLine(text)
    line.seconds = seconds
    return line


@pytest.mark.parametrize(
    ("log", "whole", "expected"),
    [
        ({}, True, (False, 0)),
        ({5: "other", 17: "other"}, True, (False, 12)),
        ({1: ENDED, 5: JOIN}, True, (False, None)),
        ({5: JOIN}, False, (False, 0)),
        ({5: JOIN, 6: BEGUN}, True, (True, None)),
        ({5: JOIN, 6: BEGUN, 7: ENDED, 90: "other"}, True, (False, 83)),
        ({5: JOIN, 7: ENDED.replace("a_b", "web")}, True, (False, None)),
    ],
)
def test_a_successor_never_takes_a_replay_for_older_than_it_is(log, whole, expected):
    watch = JournalWatch(None, ["a!b.1"])
    watch.logged([stamped(*each) for each in log.items()], 1000, whole=whole)
    found = watch.journals("a!b.1", 1000, recovering=False)
    assert (found.replaying, found.replayed_ago) == expected


@pytest.mark.parametrize(
    ("events", "replayed_at"),
    [
        ("gap", 0),
        ("rest gap", None),
        ("gap rest gap", 0),
        ("rest failure gap rest gap", 2),
        ("rest gap failure", None),
        ("rest gap leave gap", None),
        ("rest gap leave-on-an-old-kernel gap", 1),
        ("rest begun gap gap", 2),
    ],
)
def test_a_gap_counts_as_a_replay_only_if_there_can_have_been_one(events, replayed_at):
    watch = JournalWatch(None)
    watch.created(name := "a!b.1")
    for now, event in enumerate(events.split()):
        if event == "rest":
            watch.came_to_rest(name)
        elif event in {"gap", "begun"}:
            watch.logged([BEGUN] if event == "begun" else [], now, whole=event == "begun")
        else:
            watch.unlinked(name, failed=event == "failure", may_have_withdrawn="old" in event)
    assert watch.known["a_b.1"].ended_at == replayed_at


@pytest.mark.parametrize(
    ("status", "files", "expected"),
    [
        ("", {"first": 0, "block": 0}, False),
        ("", {"first": 1, "first_done": 1, "block": 0}, False),
        ("", {"first": 1, "first_done": 1, "block": 1}, True),
        ("", {"first": 1, "first_done": 0, "block": 0, "proto_name": "lock_dlm"}, True),
        ("", {"first": 1, "first_done": 0, "proto_name": "lock_nolock"}, False),
        ("Spectator:    1", {"first": 0, "block": 1}, False),
        ("", {}, True),
    ],
)
def test_who_may_be_about_to_replay(tmp_path, status, files, expected):
    (directory := tmp_path / "fs/gfs2/demo:web/lock_module").mkdir(parents=True)
    for name, value in {"../status": status, **files}.items():
        (directory / name).write_text(f"{value}\n")
    assert JournalWatch(Calls(RealDlm(str(tmp_path)))).is_recovering("web") == expected
    assert JournalWatch(Calls(RealDlm(str(tmp_path)))).is_at_rest("web") == bool(status)  # it has not mounted yet
    (directory / "../status").write_text(f"Journal Checked:          1\n{status}\n")
    assert JournalWatch(Calls(RealDlm(str(tmp_path)))).is_at_rest("web") != expected
