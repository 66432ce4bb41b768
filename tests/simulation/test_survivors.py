"""Seeds alone find a product whose survivors do not go on, or that loses a healthy node."""

import pytest

from tests.search.mutate import apply_mutations
from tests.simulation.__main__ import RUNS
from tests.simulation.administration import AdministrationRun
from tests.simulation.dlm import DlmRun
from tests.simulation.one_victim import styles_of, with_one_victim
from tests.simulation.shrink import failure_of

SEEDS = range(300)
"""Each test ends at the first that shows what it looks for."""
IN_CI = ("administration",)


def is_found(kind, violation):
    return any(violation in str(failure_of(kind(seed))) for seed in SEEDS)


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param(kind, id=f"{name}-{style}", marks=pytest.mark.long if name in IN_CI else pytest.mark.apart)
        for name, driver in RUNS.items()
        if name != "amnesia"  # its runs end with every node back, so that no fence is left to wait for
        for style, kind in styles_of(driver).items()
    ],
)
def test_each_driver_finds_a_fence_that_is_never_due(monkeypatch, kind):
    apply_mutations(monkeypatch, ["a-fence-is-never-due"])
    assert is_found(kind, "invariant 27")


@pytest.mark.long
def test_the_choice_of_a_node_with_manual_fencing_is_found(monkeypatch):
    apply_mutations(monkeypatch, ["the-election-ignores-fence-methods"])
    assert is_found(AdministrationRun, "invariant 27")


@pytest.mark.long
def test_a_missing_timer_is_found(monkeypatch):
    monkeypatch.setattr("ocfs2_controld.timers.waiting_since", lambda _: ())
    assert is_found(with_one_victim(DlmRun), "invariant 17")


@pytest.mark.long
def test_the_checkers_of_a_history_see_the_dlm_driver(monkeypatch):
    monkeypatch.setattr("ocfs2_controld.drivers.dlm.admission.answer_unmount", lambda *_: None)
    assert is_found(DlmRun, "invariant 18: at rest UNMOUNT")


@pytest.mark.long
def test_seeds_reach_the_tests_before_a_join_an_update_and_a_device_that_fails_for_one_caller():
    missing = {
        "screening: it fails",
        "port test: it fails",
        "disk test: it passes",
        "-- update",
        "cannot reach the fence",
    }
    for run in map(with_one_victim(DlmRun), SEEDS):
        run.go()
        missing = {words for words in missing if not any(words in line for line in run.trace)}
        if not missing:
            break
    assert not missing


@pytest.mark.long
def test_a_third_of_the_runs_have_a_failed_node_to_recover_when_progress_is_checked():
    runs = [kind(seed) for seed in range(12) for kind in styles_of(DlmRun).values()]
    assert sum(run.go().has_recovered for run in runs) >= len(runs) / 3
