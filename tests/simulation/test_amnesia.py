"""Runs that aim at the merge of the tables: with the real merge, and with wrong ones behind the interlock."""

import pytest

from tests.cluster import sabotage
from tests.search.mutate import apply_mutations
from tests.simulation.amnesia import AmnesiaRun, Forgetful
from tests.simulation.many import everywhere
from tests.simulation.o2cb import O2cbRun
from tests.simulation.one_victim import with_one_victim
from tests.simulation.removals import OpenFilesRun
from tests.simulation.shrink import failure_of


def test_no_seed_violates_an_invariant():
    assert list(everywhere(0, 60, AmnesiaRun)) == [], "python -m tests.simulation --driver amnesia --seed N"


@pytest.fixture
def resets_are_allowed(monkeypatch):
    """A wrong merge may cost any node."""
    monkeypatch.setattr(Forgetful, "_has_reason_6", lambda *_: True)


@pytest.mark.usefixtures("resets_are_allowed")
@pytest.mark.parametrize(
    "seeds", [pytest.param(25, marks=pytest.mark.basic), pytest.param(300, marks=pytest.mark.apart)]
)
@pytest.mark.parametrize("wrong", [sabotage.forget_failed_nodes, sabotage.take_everybody_back])
def test_a_wrong_merge_costs_no_data(monkeypatch, wrong, seeds):
    wrong(monkeypatch)
    tallies = [AmnesiaRun(seed).go() for seed in range(seeds)]
    assert any(tally.refusals for tally in tallies)


@pytest.mark.usefixtures("resets_are_allowed")
@pytest.mark.parametrize(
    ("wrong", "rule"),
    [
        (sabotage.forget_failed_nodes, "any-node-is-unlinked"),
        (sabotage.forget_failed_nodes, "any-start-is-made"),
        (sabotage.take_everybody_back, "a-recovered-node-is-linked"),
    ],
)
def test_it_does_without_each_rule_of_the_interlock(monkeypatch, wrong, rule):
    wrong(monkeypatch)
    apply_mutations(monkeypatch, [rule])
    assert any(failure_of(AmnesiaRun(seed)) for seed in range(200))


@pytest.mark.parametrize(
    ("rules", "kind", "seed"),
    [
        (["a-linked-node-counts-as-recovered", "an-old-table-condemns"], O2cbRun, 191557875),
        (["a-returning-bystander-overrules-a-rebuilt-table"], OpenFilesRun, 209250795),
    ],
)
def test_the_interlock_stands_in_for_a_rule_of_the_merge(monkeypatch, rules, kind, seed):
    apply_mutations(monkeypatch, rules)
    run = with_one_victim(kind)(seed)
    run.cluster.has_interlock = lambda: False  # the wrong merge may reset a healthy node
    assert run.go().refusals
