"""Seeded runs with the faults of fencing, and checks that random runs find a removed rule."""

import pytest

from tests.search.mutate import apply_mutations
from tests.simulation.coverage import Coverage
from tests.simulation.fencing import ArrayRun, ManyDisksRun, OperatorRun, ReservationsRun
from tests.simulation.lio import LioRun, MemberRun
from tests.simulation.many import failures, in_all_styles
from tests.simulation.shrink import failure_of

LOGIN_RULES = (
    *("1-any-target", "2-the-list-is-ignored", "3-a-boot-from-iscsi", "3-a-clone", "5-a-refusal-is-a-success"),
    *("5-one-session-is-enough", "5-a-later-call-only-waits", "5-a-new-boot-is-a-fence"),
)
MEMBER_RULES = ("3-a-stuck-member-only-waits", "5-a-member-is-forgotten")


def test_no_seed_with_reservations_violates_an_invariant():
    coverage, trace = Coverage(), []
    for run in in_all_styles(ReservationsRun, range(10)):
        coverage.add(run.go())
        trace += run.trace
    assert {"agent times out", "storage restarts", "unfence", "lower votes", "fence now"} <= coverage.faults.keys()
    assert sum("removes the key" in line for line in trace) > 10
    assert any("overtakes others" in line for line in trace)
    assert any("resets this node: this node is fenced" in line for line in trace)


@pytest.mark.long
def test_no_seed_with_disks_that_go_together_violates_an_invariant():
    assert failures(0, 4, kind=ManyDisksRun) == []


def test_no_seed_on_an_unreliable_array_violates_an_invariant():
    coverage = Coverage()
    for run in in_all_styles(ArrayRun, range(6)):
        coverage.add(run.go())
    assert {"second path dies", "empty answers", "slow aborts", "key comes back"} <= coverage.faults.keys()


@pytest.mark.long
def test_no_seed_on_a_target_that_holds_writes_violates_an_invariant():
    runs = list(in_all_styles(LioRun, (0, 2)))
    for run in runs:
        run.go()
    assert all(run.cluster.logins for run in runs)


@pytest.mark.long
def test_no_seed_with_the_fence_of_a_member_violates_an_invariant():
    runs = [MemberRun(seed) for seed in range(4)]
    for run in runs:
        run.go()
    assert any(run.cluster.logins for run in runs)


@pytest.mark.parametrize(
    ("kind", "edit", "invariant"),
    [
        (OperatorRun, "lowered-votes-start-a-fence", "invariant 23"),
        (ReservationsRun, "a-fenced-node-keeps-its-mount", "invariant 23"),
        pytest.param(ArrayRun, "one-path-speaks-for-all", "invariant 23", marks=pytest.mark.apart),
        pytest.param(ManyDisksRun, "all-disks-go-together", "its key on all disks", marks=pytest.mark.apart),
        pytest.param(ManyDisksRun, "a-scsi-fence-goes-on-without-quorum", "without quorum", marks=pytest.mark.apart),
        (ArrayRun, "a-path-that-disagreed-may-die", "invariant 23"),
        pytest.param(ArrayRun, "a-fence-counts-before-its-read", "invariant 23", marks=pytest.mark.apart),
        pytest.param(ArrayRun, "an-unseen-abort-counts-at-once", "invariant 23", marks=pytest.mark.apart),
        pytest.param(ArrayRun, "an-empty-answer-is-a-fence", "invariant 24", marks=pytest.mark.apart),
        *(pytest.param(LioRun, f"login-{name}", "invariant 23", marks=pytest.mark.apart) for name in LOGIN_RULES),
        *(pytest.param(MemberRun, f"login-{name}", "invariant 23", marks=pytest.mark.apart) for name in MEMBER_RULES),
    ],
)
def test_random_runs_find_a_removed_rule(monkeypatch, kind, edit, invariant):
    apply_mutations(monkeypatch, [edit])
    assert any(invariant in str(failure_of(kind(seed))) for seed in range(100))
