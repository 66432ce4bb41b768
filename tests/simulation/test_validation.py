"""Seeded runs with the turns of `ocfs2_ctl validate`, and checks that they find a removed rule."""

from collections import Counter

import pytest

from tests.search.mutate import apply_mutations
from tests.simulation.one_victim import with_one_victim
from tests.simulation.shrink import failure_of
from tests.simulation.validation import ValidationRun

SEEDS = 1000


@pytest.mark.long
def test_no_seed_violates_an_invariant_and_turns_end_in_every_way():
    ends = Counter()
    for run in map(ValidationRun, range(8)):
        run.go()
        ends.update((end.why, end.fenced) for end in run.cluster.ends)
    assert {("", False), ("the membership has changed", True), ("a real fence of it has begun", True)} <= ends.keys()


@pytest.mark.long
def test_turns_cost_no_other_node():
    assert [failure for seed in range(8) if (failure := failure_of(with_one_victim(ValidationRun)(seed)))] == []


@pytest.mark.apart
@pytest.mark.parametrize(
    ("edit", "invariant"),
    [
        ("a-real-fence-does-not-end-a-turn", "invariant 23"),
        ("an-interrupted-turn-is-forgotten", "invariant 2"),
        ("a-victim-may-join", "invariant 24"),
    ],
)
def test_random_runs_find_a_removed_rule(monkeypatch, edit, invariant):
    """The seeds that the product passes would have noticed it. Only about one in a hundred shows the second."""
    apply_mutations(monkeypatch, [edit])
    assert any(invariant in str(failure_of(ValidationRun(seed))) for seed in range(SEEDS))
