"""Whole clusters under a seeded scheduler."""

import pytest

from ocfs2_controld.core.actions import Evict
from tests.cluster.checked import CheckedCluster, InvariantViolation
from tests.cluster.simulated import SimulatedCluster
from tests.simulation.coverage import TABLES, Coverage, watched
from tests.simulation.many import everywhere, failures, in_all_styles
from tests.simulation.scheduler import Replay, Run
from tests.simulation.shrink import failure_of, kind_of, shrunk
from tests.support.sampling import sampled

FLOORS = {
    "Phases of a mount group": 15,
    "Usage of a filesystem on this node": 13,
    "A client's connection": 5,
    "The fence of a lost boot, on the node that performs it": 7,
    "The change of one node entry": 16,
    "One lock request": 2,
    "The shutdown of o2cb_controld": 7,
}
"""The number of entries of each table that 50 runs must reach, somewhat below what was measured."""


@pytest.mark.parametrize("block", sampled(range(3), quick={0}))
def test_no_seed_violates_an_invariant(block: int) -> None:
    coverage = Coverage()
    with watched(coverage):
        for run in in_all_styles(Run, range(block * 25, block * 25 + 25)):
            coverage.add(run.go())
    print(coverage.report())
    few = {t.name: coverage.of(t) for t in TABLES if coverage.of(t) < FLOORS[t.name]}
    assert not few, f"the runs reach too few table entries to be meaningful: {few}"
    assert len(coverage.faults) >= 25
    assert len(coverage.met) >= 80
    assert coverage.starts > 150
    assert coverage.mounts > 80
    assert coverage.facts > 10_000
    assert coverage.seconds > 10_000


@pytest.mark.long
def test_further_seeds_violate_no_invariant() -> None:
    failed = list(everywhere(10_000, 10_020))
    assert failed == [], "to inspect one: python -m tests.simulation --seed N --shrink"


@pytest.mark.long
def test_parallel_runs_pass_and_failing_seeds_are_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    assert list(everywhere(0, 2)) == []
    monkeypatch.setattr("ocfs2_controld.group.phases._may_start", lambda state, _g: state.has_quorum)
    reported = failures(0, 10)
    assert reported
    assert all(line.startswith("seed ") and "invariant" in line for line in reported)


def test_the_same_seed_gives_the_same_run() -> None:
    runs = [Run(7), Run(7)]
    for run in runs:
        run.go()
    assert runs[0].trace == runs[1].trace
    assert runs[0].decisions == runs[1].decisions


def test_a_killed_daemon_keeps_no_lock_that_it_was_about_to_take() -> None:
    cluster = SimulatedCluster(1, careful=True)
    cluster.power_on(1)
    cluster.settle()
    cluster.client(1, "F")
    node = cluster.nodes[1]
    while node.reading is None:
        cluster.do(cluster.choices()[0])
    assert any(f.file == "1" for f in node.kernel.flocks)
    cluster.kill_ocfs2(1)
    assert [f.file for f in node.kernel.flocks if not f.exclusive] == []


def test_inquorate_node_evicts_nobody() -> None:
    cluster = CheckedCluster(3, careful=True)
    for number in cluster.nodes:
        cluster.power_on(number)
    cluster.settle()
    cluster.engine.cut([[1], [2, 3]])
    cluster.nodes[1].ocfs2_todo.append(Evict(2, "it was decided before the cut"))
    cluster.do(("ocfs2 acts", "1"))
    cluster.settle()
    cluster.nodes[1].ocfs2_todo.append(Evict(3, "it was decided after it"))
    with pytest.raises(InvariantViolation, match="invariant 6: n1 evicts n3 without quorum"):
        cluster.do(("ocfs2 acts", "1"))


def test_replaying_the_decisions_reproduces_the_run() -> None:
    run = Run(11)
    run.go()
    again = Replay(run, run.decisions)
    again.go()
    assert again.trace == run.trace


@pytest.mark.long
def test_a_failing_run_is_minimized(monkeypatch: pytest.MonkeyPatch) -> None:
    # This tests the checks: without the fencing condition, some seed starts a group without a node that can still
    # write.
    monkeypatch.setattr("ocfs2_controld.group.phases._may_start", lambda state, _g: state.has_quorum)
    tried = ((run, failure_of(run)) for run in map(Run, range(60)))
    run, failure = next((r, f) for r, f in tried if f is not None)
    short = shrunk(run, failure, tries=40)
    assert len(short.decisions) < len(run.decisions)
    assert kind_of(failure) == kind_of(
        failure_of(Replay(run, short.decisions)) or AssertionError("the minimized run does not fail")
    )
