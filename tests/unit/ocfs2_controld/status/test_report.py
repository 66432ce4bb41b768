"""The report of ocfs2_controld, for states that its controller really reaches in the simulated cluster."""

import json
from dataclasses import replace

import pytest

from libo2cb.engine.port import ConfiguredNode
from libo2cb.events import Event, Log
from libo2cb.status.facts import Facts as Both
from libo2cb.status.schema import Group, Ocfs2Report, dump
from libo2cb.status.screens import status
from libo2cb.status.verdict import Verdict, findings
from ocfs2_controld.core.events import JoinBlock
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.status.report_nodes import life_text
from protocol.handshake import standard, started_of
from protocol.identity import Life
from tests.cluster.manual import ManualCluster
from tests.cluster.simulated import SimulatedCluster, uuid
from tests.support.reports import STARTED, cluster, report


def only(found: Ocfs2Report) -> Group:
    (group,) = found.groups
    return group


def test_a_peers_uptime_comes_from_its_announced_start_time() -> None:
    sim = cluster(3)
    state = sim.nodes[1].ocfs2
    started = started_of(standard(7777, started=int(STARTED) - 5000).blocks())
    state.present = state.present.put(2, replace(state.present[2], started=started))
    peers = [(peer.up, peer.up_at_least) for peer in report(sim, 1).nodes]
    assert peers == [(sim.now, False), (sim.now + 5000, False), (sim.now, True)]


@pytest.fixture
def mounted() -> SimulatedCluster:
    """n1 and n2 have F mounted, and n3 is up. A node that dies is fenced only when the test completes the fence."""
    sim = cluster(3)
    sim.manual_fences = True
    sim.client(1, "F")
    sim.settle()
    sim.client(2, "F")
    sim.settle()
    return sim


def test_a_daemon_that_has_just_started_says_what_it_waits_for() -> None:
    sim = SimulatedCluster(1)
    sim.nodes[1].power = True
    sim.nodes[1].boots = 1
    sim.engine.start_engine(1)
    sim.start_ocfs2(1)
    found = report(sim, 1)
    assert not found.ready
    assert found.reason == "the membership layer: it has not answered yet"
    assert not found.engine.up
    assert found.engine.reason
    assert found.groups == ()
    assert found.local is None


def test_a_running_group_is_reported(mounted: SimulatedCluster) -> None:
    found = report(mounted, 1)
    group = only(found)
    assert found.ready
    assert found.reason is None
    assert found.engine.votes == "3/3"
    assert found.engine.quorate
    assert found.o2cb
    assert found.live_regions == 1
    assert (group.fs, group.label, group.device, group.here) == (uuid("F"), "F", "/dev/F", True)
    assert group.state == "running"
    assert [(m.name, m.number, m.phase) for m in group.members] == [("n1", 1, "running"), ("n2", 2, "running")]
    assert group.mount_points == ("/mnt/F",)
    assert [h.service for h in group.holders] == ["ocfs2"]
    assert group.holders[0].pid
    assert group.holders[0].program == "mount.ocfs2"
    assert group.links == (1, 2)
    assert group.change is None
    assert group.stopped_for is None
    assert group.conditions == ()
    assert group.waits_for is None
    assert group.queue == ()
    assert found.waits == ()
    assert findings(Both(ocfs2=found)) == ()


def test_a_group_of_other_nodes_is_shown_as_not_local(mounted: SimulatedCluster) -> None:
    group = only(report(mounted, 3))
    assert not group.here
    assert group.state == "running"
    assert [m.name for m in group.members] == ["n1", "n2"]
    assert group.links == ()
    assert group.mount_points == ()


def test_boot_ids_are_reported_in_full(mounted: SimulatedCluster) -> None:
    """An operator's FENCED repeats the boot id from the report; a shortened one would match no boot."""
    mounted.power_off(2)
    mounted.settle()
    (lost,) = only(report(mounted, 1)).lost
    life = Life(2, mounted.nodes[2].boot)
    assert lost.life == life_text(life) == f"2/{life.boot}"
    long = Life(3, "0b0a0d0c-1111-4222-8333-444455556666")
    assert life_text(long) == "3/0b0a0d0c-1111-4222-8333-444455556666"


def test_a_dead_node_is_reported_until_it_is_fenced(mounted: SimulatedCluster) -> None:
    mounted.power_off(2)
    mounted.wait(7)
    found = report(mounted, 1)
    group = only(found)
    assert group.state == "stopped"
    assert group.stopped_for == pytest.approx(7)
    assert [(m.name, m.phase) for m in group.members] == [("n1", "stopped")]
    (lost,) = group.lost
    assert (lost.name, lost.fenced, lost.by, lost.attempts, lost.last_error, lost.next_try) == (
        "n2",
        False,
        "n1",
        1,
        None,
        None,
    )
    failing = [c for c in group.conditions if not c.ok]
    assert [c.name for c in failing] == ["fencing"]
    assert "n2" in (failing[0].why or "")
    assert group.change is not None
    assert group.change.stopped == ("n1",)
    assert group.change.owing == ()
    assert group.change.start == ()
    assert "n2" in (group.waits_for or "")
    assert [w.what for w in found.waits if w.node == 2] == ["fencing of n2"]
    assert all(w.seconds >= 5 for w in found.waits)
    assert found.last_death is None
    first = findings(Both(ocfs2=found))[0]
    assert first.verdict is Verdict.STOPPED
    assert "n2 has failed and is not yet fenced" in first.head


def test_waits_shorter_than_five_seconds_are_not_reported(mounted: SimulatedCluster) -> None:
    mounted.power_off(2)
    mounted.wait(4)
    assert report(mounted, 1).waits == ()


def test_a_wait_that_ends_and_begins_again_between_ticks_is_logged_again() -> None:
    manual = ManualCluster(2)
    manual.client(1, "F")
    manual.settle()
    for times in (1, 2):
        # The votes of two more nodes, which are off, are added and removed again, on the same ring.
        for number in (3, 4):
            manual.engine.add_node(ConfiguredNode(number, f"n{number}", f"10.0.0.{10 + number}"))
        manual.settle()
        assert not manual.local.running
        manual.wait(6)
        messages = [dict(a.fields)["what"] for a in manual.done if isinstance(a, Log) and a.event is Event.WAITING]
        assert messages.count("START of F") == times
        for number in (3, 4):
            manual.engine.remove_node(number)
        manual.settle()
        assert manual.local.running


def test_a_failed_fence_shows_its_error_and_the_next_attempt(mounted: SimulatedCluster) -> None:
    mounted.power_off(2)
    mounted.settle()
    mounted.fence_done(0, ok=False, text="connection timed out")
    (lost,) = only(report(mounted, 1)).lost
    assert lost.attempts == 1
    assert lost.last_error == "connection timed out"
    assert lost.next_try == pytest.approx(5)
    screen = "\n".join(status(Both(ocfs2=report(mounted, 1))))
    assert 'attempt 1 failed, "connection timed out"; next attempt in 5' in screen
    assert "ocfs2_ctl fence ack n2" in screen


def test_a_recovered_failure_stays_in_the_report(mounted: SimulatedCluster) -> None:
    mounted.power_off(2)
    mounted.wait(3)
    mounted.fence_done(0, ok=True)
    mounted.settle()
    mounted.wait(10)
    found = report(mounted, 1)
    assert only(found).state == "running"
    assert only(found).links == (1,)
    assert found.last_death is not None
    assert found.last_death.node == "n2"
    assert found.last_death.ago == pytest.approx(13)
    assert found.last_death.stopped_for == pytest.approx(3)


def test_members_that_still_have_to_stop_for_a_failure_are_named(mounted: SimulatedCluster) -> None:
    """n2's daemon is down, and the others keep running until its node counts as failed.

    n3 receives no event about that.
    """
    mounted.client(3, "F")
    mounted.settle()
    mounted.kill_ocfs2(2)
    mounted.wait(29)
    mounted.held.add("n3 ocfs2_controld")
    mounted.wait(2)
    group = only(report(mounted, 1))
    assert [(m.name, m.phase) for m in group.members] == [("n1", "stopped"), ("n3", "stopping")]
    assert group.change is not None
    assert group.change.owing == ("n3",)


def test_a_daemon_that_is_down_shows_the_time_until_its_node_is_fenced(mounted: SimulatedCluster) -> None:
    mounted.kill_ocfs2(2)
    mounted.client(3, "F")
    mounted.wait(6)
    found = report(mounted, 1)
    group = only(found)
    assert group.state == "running"
    assert [(m.name, m.phase) for m in group.members] == [("n1", "running"), ("n2", "away")]
    why = "ocfs2_controld on n2 has not responded for 6 s; the node is fenced in 24 s"
    assert [(j.name, j.why) for j in group.queue] == [("n3", why)]
    assert [(w.what, w.why) for w in found.waits] == [("ocfs2_controld on n2 is not back yet", why)]
    peer = next(p for p in found.nodes if p.number == 2)
    assert peer.up is None
    assert peer.away == pytest.approx(6)
    assert peer.fenced_in == pytest.approx(24)
    assert next(p for p in found.nodes if p.number == 3).up is not None


def test_without_quorum_the_group_stops_and_says_so(mounted: SimulatedCluster) -> None:
    mounted.power_off(2)
    mounted.power_off(3)
    mounted.settle()
    group = only(report(mounted, 1))
    assert group.state == "stopped"
    assert "quorum" in [c.name for c in group.conditions if not c.ok]
    assert report(mounted, 1).engine.votes == "1/3"


def test_a_waiting_mount_is_shown_as_a_joiner_with_its_deadline(mounted: SimulatedCluster) -> None:
    mounted.power_off(2)
    mounted.settle()
    mounted.client(3, "F")
    mounted.wait(7)
    found = report(mounted, 3)
    group = only(found)
    assert group.state == "joining"
    (mine,) = [j for j in group.queue if j.number == 3]
    assert mine.seconds == pytest.approx(7)
    assert mine.gives_up == pytest.approx(293)
    assert "n2" in mine.why
    assert any(w.what.startswith("MOUNT of") for w in found.waits)
    (theirs,) = only(report(mounted, 1)).queue
    assert (theirs.name, theirs.gives_up) == ("n3", None)


def test_a_group_that_is_being_left_says_who_uses_the_device(mounted: SimulatedCluster) -> None:
    mounted.nodes[1].busy.add("F")
    mounted.umount(1, "F")
    mounted.wait(6)
    group = only(report(mounted, 1))
    assert group.state == "leaving"
    assert group.mount_points == ()
    assert "somebody holds it" in (group.waits_for or "")
    mounted.nodes[1].busy.clear()
    mounted.wait(10)
    assert not only(report(mounted, 1)).here


def test_a_tool_that_holds_the_filesystem_is_named() -> None:
    sim = cluster(1)
    connection = sim.client(1, "F", service="fsck.ocfs2")
    sim.settle()
    (holder,) = only(report(sim, 1)).holders
    assert holder.service == "fsck.ocfs2"
    assert holder.pid == 1000 + connection


def test_unseen_nodes_block_the_first_mount_and_are_listed() -> None:
    sim = SimulatedCluster(3)
    sim.manual_fences = True
    for number in (1, 2):
        sim.power_on(number)
    sim.settle()
    found = report(sim, 1)
    assert [(x.name, x.life, x.fenced) for x in found.unfenced] == [("n3", "3/", False)]
    unseen = next(p for p in found.nodes if p.number == 3)
    assert (unseen.up, unseen.away, unseen.version) == (None, None, None)


@pytest.mark.parametrize(
    ("kind", "word", "alone"),
    [(FencingKind.NONE, "none", True), (FencingKind.MANUAL, "manual", False), (FencingKind.AUTOMATIC, "command", True)],
)
def test_the_fencing_method_is_described(kind: FencingKind, word: str, alone: bool) -> None:
    fencing = report(cluster(1, fencing=kind), 1).fencing
    assert (fencing.kind, fencing.alone) == (word, alone)
    assert ("UNSAFE" in fencing.sentence) == (kind is FencingKind.NONE)


def test_with_manual_fencing_no_node_acts_and_no_attempt_is_counted() -> None:
    sim = cluster(2, fencing=FencingKind.MANUAL, two_node=True)
    sim.client(1, "F")
    sim.settle()
    sim.client(2, "F")
    sim.settle()
    sim.power_off(2)
    sim.wait(6)
    lost = only(report(sim, 1)).lost
    # Either of two nodes has quorum alone, so an unseen boot of n2 also needs fencing. It is still one node.
    assert [it.life for it in lost] == [f"2/{sim.nodes[2].boot}"]
    assert "n2 is lost" in (only(report(sim, 1)).waits_for or "")
    assert all((it.by, it.attempts, it.next_try) == (None, 0, None) for it in lost)
    assert any("fence ack n2" in (w.do or "") for w in report(sim, 1).waits)


STRAY = "the mount group of /mnt/a"


def stray() -> ManualCluster:
    """n1 has mounted F without asking the daemon; n2 has mounted it normally."""
    manual = ManualCluster(2)
    manual.client(2, "F")
    manual.settle()
    manual.mounted("/mnt/a")
    return manual


def test_an_unmanaged_mount_is_reported_after_five_seconds_until_it_is_gone() -> None:
    manual = stray()
    manual.wait(4)
    assert report(manual, 1).waits == ()
    manual.wait(2)
    (wait,) = report(manual, 1).waits
    assert wait.what == STRAY
    assert uuid("F") in wait.why
    assert [(it.verdict, it.head) for it in findings(Both(ocfs2=report(manual, 1)))] == [
        (Verdict.ACTION, f"{STRAY} waits")
    ]
    logged = [a for a in manual.done if isinstance(a, Log) and a.event is Event.WAITING]
    assert [(a.level, dict(a.fields)["what"]) for a in logged] == [("warning", STRAY)]
    manual.mounted()
    assert report(manual, 1).waits == ()
    assert not manual.state.unmanaged_mounts


def test_a_mount_that_is_registered_later_is_no_longer_unmanaged() -> None:
    manual = stray()
    manual.wait(6)
    caller = manual.call()
    caller.mount()
    manual.settle()
    assert caller.codes == [0]
    assert not manual.state.unmanaged_mounts


def test_a_restart_keeps_managed_and_unmanaged_mounts_apart() -> None:
    manual = stray()
    manual.client(1, "G")
    manual.settle()
    manual.kill_ocfs2(1)
    manual.start_ocfs2(1)
    manual.settle()
    assert list(manual.state.unmanaged_mounts) == [uuid("F")]
    assert list(manual.state.locals) == [uuid("G")]


def test_the_event_loops_counters_are_reported(mounted: SimulatedCluster) -> None:
    found = report(mounted, 1, signals={"SIGTERM": 3}, violations={"half_record": 2})
    assert found.signals_refused == {"SIGTERM": 3}
    assert found.violations["half_record"] == 2


def test_reports_in_every_state_of_a_recovery_match_the_schema(mounted: SimulatedCluster) -> None:
    """At each step of a recovery, the tools' parser accepts the reports of both survivors."""
    mounted.client(3, "F")
    mounted.power_off(2)
    states = set()
    for _ in range(500):
        choices = mounted.choices()
        for number in (1, 3):
            group = next(iter(report(mounted, number).groups), None)
            states.add(group.state if group else None)
            json.loads(dump(report(mounted, number)))
        if not choices:
            if not mounted.fences:
                break
            mounted.fence_done(0, ok=True)
            continue
        mounted.do(choices[0])
    assert {"stopped", "joining", "running"} <= states
    assert [m.phase for m in only(report(mounted, 1)).members] == ["running", "running"]


def test_with_dlm_controld_running_status_names_it_and_advises_no_fence() -> None:
    sim = SimulatedCluster(3, fencing=FencingKind.MANUAL)
    for number in (1, 2):
        sim.power_on(number)
    sim.wait(6)

    def shown(barred: JoinBlock | None, seconds: float = 0.0) -> str:
        sim.nodes[1].ocfs2.join_block = barred
        return "\n".join(status(Both(ocfs2=report(sim, 1, blocked_since=sim.now - seconds))))

    assert "may still write" in shown(None)
    output = shown(JoinBlock("dlm_controld runs on n3", confirmed=True))
    assert output.startswith("ACTION 0 s  no lockspace can be joined: dlm_controld runs on n3")
    assert "fence ack" not in output
    assert shown(JoinBlock("it may run")).startswith("CHANGING")
    assert shown(JoinBlock("it may run"), 6.0).startswith("ACTION")
