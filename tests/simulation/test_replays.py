"""Seeded runs in which nodes mount GFS2 while its journals are replayed."""

import pytest

from tests.search.mutate import apply_mutations
from tests.simulation.many import failures
from tests.simulation.replays import ReplayRun
from tests.simulation.shrink import failure_of


@pytest.mark.parametrize("seed", range(2))
def test_no_journal_is_replayed_twice(seed):
    assert failures(seed, seed + 1, kind=ReplayRun) == []


def test_without_the_hold_one_is(monkeypatch):
    apply_mutations(monkeypatch, ["join-right-after-a-replay"])
    assert any("may repeat the replay" in str(failure_of(ReplayRun(seed))) for seed in range(1, 100, 2))
