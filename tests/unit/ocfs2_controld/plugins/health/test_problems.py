"""Which states count as problems, checked on files that were captured from Debian's Linux 6.1.

The capture is from node 1 of a healthy two-node cluster, with one OCFS2 on dm-0, another on vdb, and a GFS2 on vdc. The
faults are edits of it, based on the kernel's source.
"""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.plugins.health.fence_advice import Situation
from ocfs2_controld.plugins.health.gfs2_log import Gfs2Log
from ocfs2_controld.plugins.health.kernel import KernelReader
from ocfs2_controld.plugins.health.messages import describe
from ocfs2_controld.plugins.health.monitor import INTERVAL, PROBE_INTERVAL
from ocfs2_controld.plugins.health.ocfs2_log import Ocfs2Log
from ocfs2_controld.plugins.health.problems import DiskProbe, Lockspace, PortProbe, ProblemFinder, Reach
from ocfs2_controld.plugins.health.replays import ReplayTracker
from ocfs2_controld.plugins.health.sample import parse_replay_uevent, parse_retransmits
from protocol import health
from protocol.health import Kind, Problem, Problems
from tests.unit.ocfs2_controld.plugin_support import A, state_of

CAPTURES = Path(__file__).parents[4] / "data" / "kernel"
DEVICE = "253:0"
DISKS = {DEVICE: "dm-0", "254:16": "vdb", "254:32": "vdc"}
OCFS2 = {"62B6E657BB9A414EAB3F5DD13FFB56BB": ("/mnt/0",), "AF1ECF419FE74C5D976C0812A07E198E": ("/mnt/1",)}
MOUNTS = """==> proc/self/mountinfo <==
40 20 253:0 / /mnt/0 rw - ocfs2 /dev/mapper/vol rw
41 20 254:16 / /mnt/1 rw - ocfs2 /dev/vdb rw
"""
REPLAY = "ocfs2: {} replay journal (node 2, slot 1) on device (253,0)"


def situation(engine):
    state = state_of(A)
    state.engine = engine
    return Situation(state)


def logged(*lines):
    return "==> log <==\n", "\n".join(("==> log <==", *lines, ""))


def gfs2_status(text):
    return "==> log <==\n", f"==> sys/fs/gfs2/demo:web/status <==\n{text}\n==> log <==\n"


EDITS = {
    "frozen here": (gfs2_status("FS Freeze Initiator:      1\nFS Frozen:                1"),),
    "frozen here on 6.1": (gfs2_status("FS Frozen:                1"),),
    "frozen by a peer": (gfs2_status("FS Freeze Initiator:      0\nFS Frozen:                1"),),
    "healthy": (),
    "stuck": (
        ("recover_status <==\nff", "recover_status <==\n0"),
        ("00:00000000 00000000     0        0 13352", "01:00000280 00000005     0        0 13352"),
    ),
    "aborted": (logged("Aborting journal on device dm-0-24."),),
    "corrupt": (logged("OCFS2: ERROR (device dm-0): ocfs2_validate_inode_block: Invalid dinode #5"),),
    "withdrawn": (("withdraw <==\n0", "withdraw <==\n1"),),
    "replaying": (logged(REPLAY.format("Begin")), ("block <==\n0", "block <==\n1")),
    "replayed": (logged(REPLAY.format("Begin"), REPLAY.format("End")),),
}


@pytest.fixture
def captured(tmp_path):
    """Return a function that reads the sample of a capture, with all its lockspaces running."""

    def read(name, peers=(2,)):
        root = tmp_path / name
        files = (CAPTURES / "healthy.txt").read_text() + MOUNTS + "==> log <==\n==> sys/block/dm-0/dm/name <==\nvol\n"
        for disk in DISKS.values():
            files += f"==> sys/block/{disk}/stat <==\n7 0 56 1 9 0 72 2 0 4 3\n==> sys/block/{disk}/inflight <==\n0 0\n"
        for old, new in EDITS[name]:
            assert old in files
            files = files.replace(old, new, 1)
        parts = re.split(r"(?m)^==> (.*) <==\n", files)[1:]
        for path, text in zip(parts[::2], parts[1::2], strict=True):
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_text(text)
        (root / "sys/dev/block").mkdir(parents=True)
        for device, disk in DISKS.items():
            (root / "sys/dev/block" / device).symlink_to(root / "sys/block" / disk)
        lockspaces = {path.name: Lockspace(frozenset(peers), start=1) for path in root.glob("sys/kernel/dlm/*")}
        reader = KernelReader(root)
        for line in (root / "log").read_text().splitlines():
            reader.ocfs2_log.read(line)
        return lockspaces, reader.read(lockspaces, OCFS2)

    return read


def after(seconds, lockspaces, sample, step=INTERVAL, **probes):
    """The problems after this state has lasted for `seconds`. `sample` may be a function of the time."""
    finder = ProblemFinder()
    for now in range(0, int(seconds) + 1, int(step)):
        found = finder.judge(now, lockspaces, sample(now) if callable(sample) else sample, **probes)
    return {(problem.kind, problem.peer) for problem in found}


def test_a_healthy_node_never_has_a_problem(captured):
    lockspaces, sample = captured("healthy")
    assert sample.disks[DEVICE].title == "/dev/mapper/vol"
    assert (sample.endpoints.port, sample.endpoints.addresses) == (7777, {1: "10.9.0.1", 2: "10.9.0.2"})
    assert after(600, lockspaces, sample) == set()


def test_stuck_recovery_and_a_dead_connection_are_problems_once_they_persist(captured):
    lockspaces, sample = captured("stuck")
    assert after(6, lockspaces, sample) == set()
    assert after(10, lockspaces, sample) == {(Kind.RECOVERY_STUCK, 2), (Kind.CONNECTION_DEAD, 2)}
    stopped = {name: replace(space, start=None) for name, space in lockspaces.items()}
    assert after(60, stopped, sample, ports={2: PortProbe(Reach.BLOCKED)}) == set()


def test_after_a_cut_they_are_one_wait_that_needs_no_operator_and_counts_against_nobody(captured):
    lockspaces, sample = captured("stuck", peers=(2, 3))
    for seconds in (0, 10):
        assert after(seconds, lockspaces, sample, returned=frozenset({2})) == {(Kind.RECONNECTING, 2)}
    assert after(10, lockspaces, sample, returned=frozenset({3})) == {(Kind.RECONNECTING, 3), (Kind.CONNECTION_DEAD, 2)}
    blocked = after(10, lockspaces, sample, returned=frozenset({2}), ports={2: PortProbe(Reach.BLOCKED)})
    assert (Kind.PORT_BLOCKED, 2) in blocked
    _, reason = describe(Problem(Kind.RECONNECTING, ("vm",), 2), 1, situation(Engine()))
    assert (reason.needs_operator, reason.do) == (False, "")
    assert not health.has_trait(Kind.RECONNECTING, health.Trait.FENCEABLE)


@pytest.mark.parametrize("name", ["frozen here", "frozen here on 6.1", "frozen by a peer"])
def test_the_node_that_has_frozen_gfs2_reports_that_after_a_minute(captured, name):
    state = captured(name)
    assert after(58, *state) == set()
    assert after(62, *state) == ({(Kind.LEFT_FROZEN, 0)} if "here" in name else set())


def test_a_pause_of_this_machine_is_not_counted(captured):
    assert after(600, *captured("stuck"), step=600) == set()


@pytest.mark.parametrize(
    ("name", "kind"),
    [("aborted", Kind.JOURNAL_ABORTED), ("corrupt", Kind.FILESYSTEM_ERROR), ("withdrawn", Kind.WITHDRAWN)],
)
def test_a_filesystem_that_has_aborted_or_withdrawn_is_a_problem_at_once(captured, name, kind):
    assert after(0, *captured(name)) == {(kind, 0)}


def test_a_journal_that_was_aborted_before_this_mount_is_not_a_problem(captured):
    disks, aborts = captured("healthy")[1].disks, Ocfs2Log()
    aborts.read("Aborting journal on device dm-0-24.")
    assert aborts.aborted(disks) == {DEVICE}
    aborts.read("ocfs2: Mounting device (253,0) on (node 1, slot 0) with ordered data mode.")
    assert aborts.aborted(disks) == set()


def test_nothing_opens_the_debugfs_file_that_can_panic_the_kernel():
    sources = (
        path for package in ("libo2cb", "ocfs2_controld") for path in (CAPTURES.parents[2] / package).rglob("*.py")
    )
    assert [path for path in sources if re.search(r"""[/"']fs_state""", path.read_text())] == []


def test_a_read_that_waits_for_the_disk_is_a_stall_but_one_that_waits_for_a_processor_is_not(captured):
    lockspaces, sample = captured("healthy")
    disks = {DEVICE: DiskProbe(pending=77)}
    assert after(60, lockspaces, sample, disks=disks) == set()
    # The read starts up to one probe interval and one sample late, and is first seen one sample after that.
    left = 15 - PROBE_INTERVAL - 2 * INTERVAL
    assert after(left, lockspaces, replace(sample, waiting={77}), disks=disks) == {(Kind.DISK_STALLED, 0)}


@pytest.mark.parametrize(("completing", "found"), [(1, set()), (0, {(Kind.DISK_STALLED, 0)})])
def test_a_busy_disk_is_not_stalled_while_writes_complete(captured, completing, found):
    lockspaces, sample = captured("healthy")

    def busy(now):
        return replace(
            sample,
            disks={
                **sample.disks,
                DEVICE: replace(sample.disks[DEVICE], writes_pending=9, writes_done=completing * now),
            },
        )

    assert after(12, lockspaces, busy) == found


@pytest.mark.parametrize(("field", "found"), [(11, set()), (15, set()), (0, {(Kind.DISK_STALLED, 0)})])
def test_a_disk_is_not_stalled_while_discards_or_flushes_complete(captured, tmp_path, field, found):
    lockspaces, _ = captured("healthy")
    disk, reader = tmp_path / "healthy/sys/block/dm-0", KernelReader(tmp_path / "healthy")
    (disk / "inflight").write_text("0 1\n")

    def trimming(now):
        (disk / "stat").write_text(" ".join(str(now if each == field else 0) for each in range(17)))
        return reader.read(lockspaces, OCFS2)

    assert after(60, lockspaces, trimming) == found


def test_a_disk_that_fails_reads_or_is_removed_is_lost_but_not_at_the_first_error(captured):
    lockspaces, sample = captured("healthy")
    failing = {DEVICE: DiskProbe(error="Input/output error")}
    assert after(2, lockspaces, sample, disks=failing) == set()
    assert after(4, lockspaces, sample, disks=failing) == {(Kind.DISK_FAILED, 0)}
    assert after(4, lockspaces, replace(sample, disks={})) == {(Kind.DISK_FAILED, 0)}


def test_ipv6_addresses_are_read_in_the_kernels_byte_order():
    mapped = "0000000000000000FFFF00000200090A"
    line = f"0: {mapped}:1E61 {mapped}:C83D 01 00000040:00000000 01:00000100 00000005 0 0 13352"
    assert parse_retransmits(line, 7777) == {"10.9.0.2": 5}
    assert parse_retransmits(line, 7778) == {}


def test_a_replay_is_followed_from_the_failure_to_its_end(captured):
    (lockspaces, during), (_, done) = captured("replaying", ()), captured("replayed", ())
    volume = next(name for name, filesystem in during.filesystems.items() if filesystem.device == DEVICE)
    lockspaces = {name: lockspaces[name] for name in (volume, "web")}
    uevent = b"change@/fs/gfs2/demo:web\0SUBSYSTEM=gfs2\0JID=1\0RECOVERY=Done\0LOCKTABLE=demo:web\0"
    assert parse_replay_uevent(uevent.replace(b"Done", b"Failed")) is None

    tracker = ReplayTracker()
    tracker.update(0, dict.fromkeys(lockspaces, Lockspace(failed=frozenset({2}))), during)
    assert (tracker.running, tracker.expecting) == ((), False)
    assert tracker.update(10, lockspaces, during) == []
    assert {(x.lockspace, x.node) for x in tracker.running} == {(volume, 2), ("web", 2)}
    ended = tracker.update(13, lockspaces, replace(done, replayed=(*done.replayed, parse_replay_uevent(uevent))))
    assert {(x.lockspace, x.node, x.journal, x.ended - x.began) for x in ended} == {(volume, 2, 1, 3), ("web", 2, 1, 3)}
    later = tracker.update(15, lockspaces, replace(done, replayed=()))
    assert (later, tracker.running, tracker.expecting) == ([], (), False)
    assert ReplayTracker().update(0, lockspaces, done) == [], "a new daemon finds the old lines in the kernel's log"


@pytest.mark.parametrize("kind", list(Kind))
def test_each_problem_reaches_the_other_nodes_and_has_a_remedy_unless_it_ends_by_itself(kind):
    message = Problems((Problem(kind, ("vm", "web"), 2, "10.0.0.2", 7777, "", 9.0),))
    [problem] = health.decode(health.encode(message)).problems
    assert problem == message.problems[0]
    what, reason = describe(problem, 1, situation(Engine()))
    assert what
    assert reason.why
    assert reason.code == kind.value
    assert bool(reason.do) == (kind not in {Kind.NODE_SILENT, Kind.RECONNECTING})
    long_work = {Kind.RECOVERY_RUNNING, Kind.RECOVERY_LAST_STEP, Kind.REPLAY_RUNNING}
    assert reason.needs_operator == (bool(reason.do) and kind not in long_work)


def test_a_silent_node_that_corosync_never_removes_needs_an_operator():
    problem = Problem(Kind.NODE_SILENT, ("vm",), 2, seconds=100.0)
    assert describe(problem, 1, situation(Engine(detection=7.0)))[1].needs_operator
    assert not describe(problem, 1, situation(Engine(detection=66.0)))[1].needs_operator


REPLAY_ERROR = (
    "(ocfs2rec-88F01F,900,0):__ocfs2_recovery_thread:1470 ERROR: Error -5 recovering node 2 on device (253,0)!"
)


@pytest.mark.parametrize("begins", [[], [REPLAY.format("Begin")]], ids=["before it begins", "after it has begun"])
@pytest.mark.parametrize(
    ("fails_until", "then", "seconds", "found"),
    [
        (600, [], 600, {(Kind.REPLAY_FAILED, 2)}),
        (600, [], 6, {(Kind.REPLAY_FAILED, 2)}),
        (0, [], 6, set()),
        (20, [REPLAY.format("Begin"), REPLAY.format("End")], 22, set()),
        (20, [], 600, set()),
    ],
    ids=["for good", "found soon", "one burst", "then succeeds", "then succeeds silently"],
)
def test_a_replay_is_a_problem_while_it_keeps_failing(captured, tmp_path, *, begins, fails_until, then, seconds, found):
    lockspaces, reader = captured("healthy")[0], KernelReader(tmp_path / "healthy")

    def failing(now):
        for line in [*begins, REPLAY_ERROR] * 3 if now <= fails_until else then:
            reader.ocfs2_log.read(line)
        return reader.read(lockspaces, OCFS2)

    assert after(seconds, lockspaces, failing) == found


def test_a_replay_that_never_ends_is_a_problem_on_ocfs2_and_gfs2(captured):
    lockspaces, sample = captured("replaying")
    assert after(20, lockspaces, sample) == set()
    assert after(200, lockspaces, sample) == {(Kind.REPLAY_RUNNING, 0)}
    for name, filesystem in sample.filesystems.items():
        if filesystem.recovering or filesystem.blocked:
            assert after(400, lockspaces, replace(sample, filesystems={name: filesystem})) == {(Kind.REPLAY_STUCK, 0)}
    assert after(400, {name: replace(space, start=None) for name, space in lockspaces.items()}, sample) == set()


def test_messages_of_other_versions_and_garbage_are_ignored_and_long_ones_are_truncated():
    problem = Problem(Kind.WITHDRAWN, ("web",))
    good = health.encode(Problems((problem,)))
    assert health.decode(good.replace(b"withdrawn", b"new_kind")) == Problems(())
    edits = [(b'"version": 1', b'"version": 2'), (b"0.0", b"NaN"), (b'["web"]', b"[]"), (b'"peer": 0', b'"peer": []')]
    for payload in (b"", b"[]", b"\xff", b"[" * 60_000, *(good.replace(*edit) for edit in edits)):
        assert health.decode(payload) is None
    assert 0 < len(health.decode(health.encode(Problems((problem,) * 5000))).problems) < 5000


@pytest.mark.parametrize(("refuses_until", "found"), [(60, {(Kind.REPLAY_READ_ONLY, 0)}), (3, set())])
def test_a_read_only_gfs2_is_a_problem_only_if_no_other_node_takes_the_journal(captured, refuses_until, found):
    lockspaces, sample = captured("replaying")
    log = Gfs2Log()

    def at(now):
        if now <= refuses_until:
            log.read("gfs2: fsid=demo:web.1: jid=0: Can't replay: read-only block device")
        web = replace(sample.filesystems["web"], refused_replays=log.refused_replays["web"])
        return replace(sample, filesystems={"web": web})

    assert after(14, lockspaces, at) == found
