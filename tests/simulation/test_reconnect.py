"""Seeded runs with timeouts.reconnect."""

import pytest

from tests.search.mutate import apply_mutations
from tests.simulation.many import failures
from tests.simulation.reconnect import ReconnectRun
from tests.simulation.shrink import failure_of
from tests.support.sampling import sampled


@pytest.mark.parametrize("first", sampled(range(0, 12, 4), quick={0}))
def test_a_cut_that_ends_in_time_costs_no_node(first):
    assert failures(first, first + 4, kind=ReconnectRun) == []


@pytest.mark.long
def test_random_runs_find_a_fence_that_does_not_wait(monkeypatch):
    apply_mutations(monkeypatch, ["a-silent-node-is-fenced-at-once"])
    assert any("is lost through a cut" in str(failure_of(ReconnectRun(seed))) for seed in range(30))
