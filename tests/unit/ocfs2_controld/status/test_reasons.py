"""The reasons that ocfs2_controld gives for waits that the reports of a running cluster do not reach."""

from dataclasses import replace
from errno import EPERM

import pytest

from libo2cb.engine.port import ChannelRing
from libo2cb.engine.votes import Votes
from libo2cb.status.facts import Facts
from libo2cb.status.screens import _daemon, status
from libo2cb.status.verdict import START_ENGINE, Verdict, findings
from ocfs2_controld.controller import step
from ocfs2_controld.core.events import Tick
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.status import reasons
from protocol.identity import Life
from tests.cluster.simulated import SimulatedCluster, uuid
from tests.support.group_events import OLD, feed, started, statement, view
from tests.support.reports import cluster, mentions, report
from tests.transcripts.cluster_commands import Interpreter
from tests.unit import samples
from tests.unit.group_scenarios import mounted


def hung() -> SimulatedCluster:
    """The engine of n3 has begun to hang, and a client there asks for G."""
    sim = cluster(3)
    sim.settle()
    sim.engine.hang(3)
    sim.client(3, "G")
    sim.settle()
    return sim


def test_corosync_is_not_blamed_within_its_own_timeouts() -> None:
    sim = hung()
    state = sim.nodes[3].ocfs2
    state.engine = replace(state.engine, detection=66.0)
    sim.wait(25)
    found = findings(Facts(ocfs2=report(sim, 3)))
    assert {finding.verdict for finding in found} == {Verdict.CHANGING}
    assert all(mentions(finding, "corosync takes up to 66 s") for finding in found)
    sim.wait(42)
    assert mentions(findings(Facts(ocfs2=report(sim, 3)))[0], "KILL corosync")


def test_on_o2cb_the_wait_is_not_blamed_on_corosync() -> None:
    sim = hung()
    state = sim.nodes[3].ocfs2
    state.engine = replace(state.engine, detection=66.0, votes=Votes(single_partition=True))
    sim.wait(25)
    assert mentions(findings(Facts(ocfs2=report(sim, 3)))[0], "O2CB takes up to 66 s")


def test_a_hung_engine_is_named_once_a_message_is_undelivered_for_too_long() -> None:
    sim = hung()
    sim.wait(4)
    (group,) = report(sim, 3).groups
    assert group.waits_for == "its turn to join"
    assert report(sim, 3).waits == ()
    sim.wait(2)
    found = report(sim, 3)
    (group,) = found.groups
    assert group.waits_for == "the membership layer: it has not delivered this node's messages for 6 s; it may be hung"
    (wait,) = [w for w in found.waits if not w.fs]
    assert wait.what == "delivery of this node's messages"
    assert wait.why == "the membership layer has not delivered them for 6 s"
    action = findings(Facts(ocfs2=found))[0]
    assert action.verdict is Verdict.ACTION
    assert any("corosync-quorumtool" in text for key, text in action.lines if key == "do")


@pytest.mark.parametrize(("seconds", "code"), [(20.0, "kernel_call"), (300.0, "kernel_call_hung")])
def test_corosync_is_not_blamed_for_messages_that_wait_behind_a_kernel_call(seconds: float, code: str) -> None:
    sim = hung()
    sim.now += seconds  # the state machine makes no step
    found = findings(Facts(ocfs2=report(sim, 3, kernel_call=("STOP of F", seconds))))
    assert not any(mentions(finding, "delivered") or mentions(finding, "corosync") for finding in found)
    assert [finding.code for finding in found if finding.head == "STOP of F waits"] == [code]


def test_corosync_gets_its_whole_time_after_the_daemon_has_been_held_up() -> None:
    sim = hung()
    state, actions = step(sim.nodes[3].ocfs2, sim.now + 20, [Tick()])
    assert not any("delivered" in str(action) for action in actions)
    assert reasons.undelivered_for(state, sim.now + 26) == pytest.approx(6)


def test_a_delivered_message_ends_the_wait() -> None:
    sim = hung()
    sim.wait(6)
    sim.engine.resume(3)
    sim.settle()
    assert report(sim, 3).waits == ()
    assert [g.state for g in report(sim, 3).groups if g.fs == uuid("G")] == ["running"]


def test_an_undelivered_own_state_exchange_message_is_a_wait_for_the_engine() -> None:
    state, _ = feed(started(), ChannelRing(OLD, (1, 2, 3)))
    own = "the membership layer: it has not delivered this node's messages"
    assert reasons.exchange_wait(state, 0.0).why == own
    state, _ = feed(state, statement(2, view(OLD, 1, 2, 3)))
    assert reasons.exchange_wait(state, 0.0).why == own
    state, _ = feed(state, statement(1, view(OLD, 1, 2, 3)))
    assert reasons.exchange_wait(state, 0.0).why == "an answer from ocfs2_controld on n3"


def test_a_name_with_a_space_is_quoted_in_advised_commands() -> None:
    sim = cluster(1, fencing=FencingKind.MANUAL)
    sim.settle()
    state = sim.nodes[1].ocfs2
    assert state is not None
    assert reasons.fence_wait(state, Life(12, ""), 0.0).do.endswith("then:  ocfs2_ctl fence ack 'nodeid 12'")


def test_without_its_engine_a_node_is_told_to_start_it_and_not_to_look_for_others() -> None:
    sim = cluster(3)
    sim.manual_fences = True
    sim.client(1, "F")
    sim.settle()
    sim.engine.crash(1)
    sim.settle()
    found = Facts(ocfs2=report(sim, 1))
    stopped = findings(found)[0]
    assert stopped.verdict is Verdict.STOPPED
    assert stopped.head.startswith("F on n1: the membership layer is unavailable")
    assert ("why", "the engine died") in stopped.lines
    assert [text for key, text in stopped.lines if key == "do"] == [START_ENGINE]
    assert _daemon(found, 2) == "unknown"
    # Other waits for the engine are not reported again.
    sim.wait(6)
    assert report(sim, 1).waits
    assert [f.verdict for f in findings(Facts(ocfs2=report(sim, 1)))] == [Verdict.STOPPED]


def test_a_group_whose_members_have_all_failed_is_on_no_node() -> None:
    sim = cluster(3)
    sim.manual_fences = True
    sim.client(3, "F")
    sim.settle()
    sim.power_off(3)
    sim.settle()
    assert findings(Facts(ocfs2=report(sim, 1)))[0].head.endswith(
        "on no remaining node: n3 has failed and is not yet fenced"
    )


def test_a_node_that_never_left_is_not_shown_as_returned() -> None:
    """Its address was changed in the configuration while it runs and has a volume mounted."""
    facts = samples.queued()
    assert facts.ocfs2 is not None
    groups = tuple(group.model_copy(update={"lost": ()}) for group in facts.ocfs2.groups)
    lines = status(Facts(facts.o2cb, facts.ocfs2.model_copy(update={"groups": groups})), details=True)
    (then,) = [line for line in lines if line.startswith("  then")]
    assert then.endswith("(it has a new address in the configuration; its mount waits)")


def test_a_leave_that_the_kernel_refuses_names_the_remaining_link() -> None:
    sim = mounted()
    sim.nodes[1].refusals["UNLINK", "n1", ""] = EPERM
    sim.umount(1, "F")
    sim.wait(7)
    (wait,) = report(sim, 1).waits
    assert (wait.what, wait.why) == ("leave of F", "EPERM")  # and not that a region with a link is not empty
    sim.nodes[1].refusals.clear()
    sim.wait(6)
    assert report(sim, 1).groups[0].here is False


@pytest.mark.parametrize("setting", ["set driver dlm; ", ""], ids=["dlm", "links"])
def test_a_volume_that_a_restarted_daemon_has_found_always_says_why_it_waits(setting):
    """With dlm the kernel has stopped it, while the table of the other nodes still lists it as running."""
    interpreter, whys = Interpreter(), set()
    sim = interpreter.play(f"{setting}running 3 F n3; kill n3 o2cb; kill n3 ocfs2").cluster
    take_step = sim._ocfs2_step

    def watch(state, taken):
        after, actions = take_step(state, taken)
        if after.local(uuid("F")).stopped_at is not None:
            whys.add(reasons.start_wait(after, uuid("F"), sim.now).why)
        return after, actions

    sim._ocfs2_step = watch
    interpreter.play("start n3 o2cb; start n3 ocfs2")
    assert sim.nodes[3].ocfs2.local(uuid("F")).running
    assert whys
    assert "" not in whys
