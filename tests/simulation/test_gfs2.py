"""Seeded runs in which nodes fail while the kernels exchange their slots."""

import pytest

from tests.search.mutate import apply_mutations
from tests.simulation.gfs2 import Gfs2Run
from tests.simulation.many import everywhere
from tests.simulation.shrink import failure_of

SEEDS = range(12)


def test_no_journal_is_skipped_and_a_reset_ends_each_hold():
    assert sum(Gfs2Run(seed).go().faults.get("reset", 0) for seed in SEEDS)


def test_without_the_rule_a_journal_is_skipped(monkeypatch):
    apply_mutations(monkeypatch, ["start-without-a-slot"])
    assert any("GFS2 skips the journal" in str(failure_of(Gfs2Run(seed))) for seed in SEEDS)


@pytest.mark.apart
def test_a_thousand_seeds_violate_no_invariant():
    assert list(everywhere(0, 1000, Gfs2Run)) == [], "python -m tests.simulation --driver gfs2 --seed N"
