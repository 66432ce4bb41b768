"""Seeded runs in which nodes fail while the kernels exchange their slots."""

from tests.search.mutate import apply_mutations
from tests.simulation.gfs2 import Gfs2Run
from tests.simulation.many import in_all_styles
from tests.simulation.shrink import failure_of

SEEDS = range(0, 200, 2)
"""Each test ends at the first that shows what it looks for."""


def test_no_journal_is_skipped_and_a_reset_ends_each_hold():
    assert any("reset" in run.go().faults for run in in_all_styles(Gfs2Run, SEEDS))


def test_without_the_rule_a_journal_is_skipped(monkeypatch):
    apply_mutations(monkeypatch, ["start-without-a-slot"])
    assert any("GFS2 skips the journal" in str(failure_of(Gfs2Run(seed))) for seed in SEEDS)
