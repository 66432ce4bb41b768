"""Seeded runs that mix failures with administration."""

import pytest

from tests.search.mutate import apply_mutations
from tests.simulation.administration import AdministrationRun
from tests.simulation.many import failures
from tests.simulation.shrink import failure_of
from tests.support.sampling import sampled


@pytest.mark.parametrize("first", sampled(range(0, 16, 4), quick={0}))
def test_no_healthy_node_is_lost_and_no_writer_is_overlooked(first):
    assert failures(first, first + 4, kind=AdministrationRun) == []


@pytest.mark.long
def test_random_runs_find_a_removed_rule(monkeypatch):
    apply_mutations(monkeypatch, ["a-disk-is-reserved-beside-an-unseen-node"])
    assert any("has a mount and no key" in str(failure_of(AdministrationRun(seed))) for seed in range(37, 70))
