"""Whole clusters on stock kernels under the seeded scheduler, and one violation of each rule of fs/dlm."""

import pytest

from o2cb_controld.actions import RemoveNode
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Call
from tests.cluster.checked import InvariantViolation
from tests.cluster.simulated import uuid
from tests.search.mutate import apply_mutations
from tests.simulation.coverage import Coverage
from tests.simulation.dlm import DlmRun
from tests.simulation.many import everywhere, in_all_styles
from tests.simulation.one_victim import styles_of
from tests.simulation.scheduler import Replay
from tests.simulation.shrink import failure_of
from tests.transcripts.cluster_commands import Interpreter
from tests.transcripts.cluster_output import TranscriptCluster

F = uuid("F")
STOP, START, ANSWER = (CallKernel(call, F) for call in (Call.STOP, Call.START, Call.ANSWER))
LINK, UNLINK = (CallKernel(call, F, 2) for call in (Call.LINK, Call.UNLINK))


@pytest.mark.basic
def test_no_seed_violates_an_invariant() -> None:
    coverage = Coverage()
    for run in in_all_styles(DlmRun, range(10)):
        coverage.add(run.go())
    assert {"mount", "join", "umount", "kill", "power off", "cut", "read all"} <= coverage.faults.keys()
    assert coverage.starts > 80
    assert coverage.mounts > 30


def test_a_joiner_whose_address_is_changed_is_not_linked_at_the_new_one() -> None:
    cluster = after("hold n2 ocfs2.channel", "join n3 F", "readdress n3 10.0.0.33", "release n2 ocfs2.channel")
    assert cluster.nodes[1].ocfs2.present[3].identity.address == "10.0.0.13"


@pytest.mark.long
def test_further_seeds_violate_no_invariant() -> None:
    assert list(everywhere(10_000, 10_015, DlmRun)) == [], "python -m tests.simulation --driver dlm --seed N"


@pytest.mark.parametrize("kind", styles_of(DlmRun).values())
def test_replaying_the_decisions_reproduces_the_run(kind: type[DlmRun]) -> None:
    run = kind(11)
    run.go()
    again = Replay(run, run.decisions)
    again.go()
    assert again.trace == run.trace


def test_random_runs_find_a_start_on_an_old_node_entry(monkeypatch: pytest.MonkeyPatch) -> None:
    apply_mutations(monkeypatch, ["start-on-the-old-entry"])
    assert any("old comms entry" in str(failure_of(DlmRun(seed))) for seed in range(40))


def after(*lines: str) -> TranscriptCluster:
    """Return the cluster after F runs on n1 and n2 and these transcript lines have been executed."""
    trace = Interpreter()
    for line in ("set driver dlm", "running 3 F n1 n2", *lines):
        trace.command(line)
    return trace.cluster


@pytest.mark.parametrize(
    ("lines", "calls", "rule"),
    [
        ((), (STOP, START), "invariant 19: .* before all survivors have stopped"),
        ((), (START,), "invariant 19: .* on a running lockspace"),
        ((), (UNLINK,), "invariant 19: .* from a lockspace that runs"),
        (("cut n1 n3 | n2",), (UNLINK,), "invariant 19: .* before it is fenced"),
        (("fail n2",), (UNLINK, START), "invariant 19: .* old comms entry exists"),
        ((), (ANSWER,), "invariant 20: .* written twice"),
        (("hold n1 kernel", "umount n1 F", "step n1 kernel"), (STOP,), "invariant 21: .* after an answered leave"),
    ],
)
def test_a_harmful_kernel_call_fails_the_run(lines: tuple[str, ...], calls: tuple[CallKernel, ...], rule: str) -> None:
    cluster = after(*lines)
    cluster.nodes[1].ocfs2_todo.extend(calls)
    with pytest.raises(InvariantViolation, match=rule):
        cluster.ocfs2(1)


def test_removing_a_node_entry_under_a_running_lockspace_fails_the_run() -> None:
    cluster = after()
    with pytest.raises(InvariantViolation, match=r"invariant 1: .* while a running lockspace has it"):
        cluster._removing(cluster.nodes[1], 2)


def test_removing_the_local_entry_during_a_join_fails_the_run() -> None:
    cluster = after("hold n3 uevent", "join n3 F")
    cluster.nodes[3].o2cb_todo.append(RemoveNode(3, "3"))
    with pytest.raises(InvariantViolation, match=r"invariant 21: .* local comms entry"):
        cluster.do(("o2cb acts", "3"))


def test_rejoining_on_an_old_link_fails_the_run() -> None:
    cluster = after("pause n1 ocfs2", "umount n2 F", "join n2 F")
    cluster.nodes[2].kernel = cluster.nodes[2].kernel.renewed({1})  # as a request for the locks would have done
    for call in (CallKernel(Call.MAKE_REGION, F), CallKernel(Call.LINK, F, 1), LINK):
        cluster._carry_out(cluster.nodes[2], call)
    with pytest.raises(InvariantViolation, match=r"invariant 19: .* n1 keeps its old locks"):
        cluster._carry_out(cluster.nodes[2], START)


def test_a_link_whose_log_line_is_lost_is_not_taken_for_that_of_the_previous_boot() -> None:
    cluster = after("umount n2 F")
    cluster.power_off(2)
    cluster.power_on(2)
    cluster.settle()
    cluster.careful = True
    cluster.join(2, "F")
    while 2 not in cluster.nodes[1].linked(F):
        cluster.do(cluster.choices()[0])
    cluster.kill_ocfs2(1)
    cluster.start_ocfs2(1)
    cluster.wait(1.0)
    assert cluster.nodes[2].writes(F)


def test_an_unanswered_uevent_fails_the_run() -> None:
    cluster = after("hold n1 uevent", "umount n1 F")
    cluster._uevents(cluster.nodes[1])
    with pytest.raises(InvariantViolation, match="invariant 20: n1 leaves the leave of F waiting"):
        cluster.check_invariants()
    with pytest.raises(InvariantViolation, match=r"invariant 20: .* hangs in the kernel"):
        cluster.finish()


def test_a_join_that_waits_too_long_fails_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    apply_mutations(monkeypatch, ["a-join-waits-for-ever"])
    cluster = after("kill n1 o2cb", "join n3 F", "wait 91")
    with pytest.raises(InvariantViolation, match=r"invariant 20: .* past its deadline"):
        cluster.check_waits()
