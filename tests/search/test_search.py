"""Exhaustive searches of small models with the real controllers. For larger ones: `python -m tests.search --all`."""

from dataclasses import replace
from typing import Any

import pytest

from o2cb_controld import changes
from o2cb_controld.state import Engine
from ocfs2_controld.core.state import State
from ocfs2_controld.group import phases
from protocol.group import Group, Phase
from protocol.identity import Ring
from tests.cluster import sabotage
from tests.search.__main__ import main
from tests.search.canon import Canon
from tests.search.explore import Finding, search, trace_of
from tests.search.model import SearchModel
from tests.search.mutate import apply_mutations
from tests.search.scenario import Scenario
from tests.search.scenarios import FENCING, LONGER, SCENARIOS, SHORT
from tests.support.sampling import sampled


def describe(scenario: Scenario, findings: list[Finding]) -> str:
    return "\n".join(line for finding in findings for line in trace_of(scenario, finding))


LARGER = {
    "ordering-c-killed",
    "group3-death-c-killed",
    "group3-death-c-away",
    "group3-fence-fails",
    "dlm-ordering-o-killed",
    "dlm-ordering-join-c-killed",
    "dlm-group2-join-leave",
}
"""These take half of the time of SHORT."""
LARGEST = {
    *("dlm-reload", "dlm-next-life", "dlm-join-unparked", "dlm-withdraw", "dlm-last-killed", "dlm-renewed"),
    *("dlm-unparked", "dlm-ordering-c-killed", "dlm-no-table", "dlm-ordering-own-events", "dlm-group3-fence-fails"),
}
"""These take three quarters of the time of LONGER, and are left to `make proofs`."""


def _longer(name):
    return pytest.param(name, marks=pytest.mark.apart if name in LARGEST else pytest.mark.long)


@pytest.mark.parametrize("name", [*sampled(SHORT, quick=set(SHORT) - LARGER), *map(_longer, LONGER)])
def test_every_state_of_a_small_model_satisfies_the_invariants_and_can_reach_a_stable_state(name: str) -> None:
    scenario = SCENARIOS[name]
    result = search(scenario, 50_000)
    assert not result.findings, describe(scenario, result.findings)
    assert result.closed
    assert result.rests


@pytest.mark.parametrize(
    "name",
    sampled(
        [
            *("group2-join", "group2-join-leave", "group2-give-up", "group2-c-killed", "group2-expelled"),
            *("group2-death", "group2-grace", "group2-return", "group3-death"),
            *("dlm-group2-give-up", "dlm-group2-c-killed", "dlm-group2-death", "dlm-group3-death"),
        ],
        quick={"group2-join", "group3-death", "dlm-group2-c-killed"},
    ),
)
def test_the_reduction_loses_no_stable_state(name: str) -> None:
    scenario = SCENARIOS[name]
    whole = search(replace(scenario, reduced=False), 50_000)
    reduced = search(scenario, 50_000)
    assert whole.closed
    assert reduced.endings == whole.endings
    assert reduced.states < whole.states


def test_states_that_answer_a_lockin_differently_are_not_merged() -> None:
    canon = Canon(places=False)
    assert canon.part(Engine(ring=Ring(8, 1))) is not canon.part(Engine(ring=Ring(16, 1)))


@pytest.mark.long
def test_two_searches_find_the_same_states() -> None:
    one, two = (search(SCENARIOS["ordering-o-killed"], 50_000) for _ in range(2))
    assert (one.states, one.steps, one.rests, one.endings) == (two.states, two.steps, two.rests, two.endings)


@pytest.mark.apart
@pytest.mark.parametrize("name", [scenario.name for scenario in FENCING])
def test_every_fencing_scenario_is_searched_completely(name: str) -> None:
    scenario = SCENARIOS[name]
    result = search(scenario)
    assert not result.findings, describe(scenario, result.findings)
    assert result.closed


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "edit", "violation"),
    [
        ("fencing-together", "all-disks-go-together", "no node has its key on all disks"),
        ("fencing-together-serial", "all-disks-go-together", "no node has its key on all disks"),
        ("fencing-together-quorum", "a-scsi-fence-goes-on-without-quorum", "without quorum"),
    ],
)
def test_disks_that_go_together_are_safe_only_with_their_rules(
    monkeypatch: pytest.MonkeyPatch, name: str, edit: str, violation: str
) -> None:
    result = search(SCENARIOS[name])
    assert (result.findings, result.closed) == ([], True)
    apply_mutations(monkeypatch, [edit])
    assert violation in _first(name)


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "rule"),
    [("fencing-interlock-cut", "any-node-is-unlinked"), ("fencing-interlock-cut-first", "any-start-is-made")],
)
def test_a_forgetful_merge_is_safe_only_behind_the_interlock(monkeypatch, name, rule):
    sabotage.forget_failed_nodes(monkeypatch)
    scenario = replace(SCENARIOS[name], interlock_acts=True)
    result = search(scenario)
    assert not result.findings, describe(scenario, result.findings)
    assert result.closed
    apply_mutations(monkeypatch, [rule])
    assert "invariant 1" in _first(name, interlock_acts=True)


@pytest.mark.apart
def test_no_scenario_violates_an_invariant_within_four_minutes_of_search(capsys: pytest.CaptureFixture[str]) -> None:
    code, output = main(["--all", "--seconds", "240"]), capsys.readouterr().out
    assert code == 0, output
    assert f"{len(SCENARIOS)} models" in output


def test_a_search_that_hits_its_limit_is_marked_incomplete() -> None:
    result = search(SCENARIOS["group2-death"], 50)
    assert not result.closed
    assert result.states == 50


@pytest.mark.long
def test_a_start_that_does_not_wait_for_fencing_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    def may_start(state: State, g: Group) -> bool:
        return state.has_quorum and (g.phase is Phase.START or not g.away)

    monkeypatch.setattr(phases, "_may_start", may_start)
    assert "invariant 11" in _first("group3-cut")


@pytest.mark.slow
def test_a_start_without_quorum_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    real = phases._may_start

    def may_start(state: State, g: Group) -> bool:
        ring = state.channel.ring
        blind = replace(state, engine=replace(state.engine, up=True, quorate=True, ring=ring))
        return ring is not None and real(blind, g)

    monkeypatch.setattr(phases, "_may_start", may_start)
    assert "invariant 6" in _first("dlm-group3-cut-one-side", mounted=(3,))


@pytest.mark.basic
def test_a_removal_that_ignores_the_links_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    real = changes.dispatch

    def blind(s: Any, number: int, cue: changes.Input, *cause: Any) -> None:
        real(s, number, changes.Input.FREE if cue is changes.Input.LINKED else cue, *cause)

    monkeypatch.setattr(changes, "dispatch", blind)
    assert "invariant 1" in _first("ordering-c-killed")


FOUND, FRESH, RESTART, ALONE = (
    "a-running-group-counts-as-stopped",
    "a-restarted-daemon-was-never-away",
    "the-stopped-are-not-started",
    "a-local-stop-is-not-announced",
)


@pytest.mark.parametrize(
    ("edits", "model", "invariant"),
    [
        (["a-grant-of-any-request"], "ordering-grant", "invariant 4"),
        (["accept-messages-of-another-change"], "group2-join-c-killed", "invariant 7"),
        (["a-statement-of-another-view"], "group2-return", "invariant 7"),
        ([FOUND, ALONE], "group2-c-killed", "invariant 3"),
        (["start-on-the-old-entry"], "dlm-ordering-death", "invariant 19"),
        (["start-without-a-slot"], "dlm-gfs2-join", "invariant 19"),
        (["a-successor-assumes-no-replay"], "dlm-replay-killed", "invariant 19"),
        (["a-gap-hides-a-replay"], "dlm-replay-overflow", "invariant 19"),
        (["the-lock-of-the-dead-is-kept"], "dlm-ordering-death", "invariant 3"),
        (["the-unseen-are-reset", "an-old-table-condemns"], "dlm-all-killed", "invariant 5"),
        ([RESTART, ALONE], "group4-halves", "invariant 3"),
        pytest.param(["mount-succeeds-for-a-stale-start"], "group3-unanswered", "invariant 10", marks=pytest.mark.long),
    ],
)
def test_a_removed_rule_is_found(edits: list[str], model: str, invariant: str, monkeypatch: pytest.MonkeyPatch) -> None:
    apply_mutations(monkeypatch, edits)
    assert invariant in _first(model)


def test_one_message_of_a_restarted_daemon_restarts_the_group_on_all_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its kernel no longer runs the group. It reports that, and no other rule is needed."""
    apply_mutations(monkeypatch, [FOUND, FRESH, RESTART])
    scenario = SCENARIOS["group2-c-killed"]
    result = search(scenario, 5000)
    assert result.closed
    assert not result.findings, describe(scenario, result.findings)


def test_a_mutation_outside_a_function_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(LookupError, match="not inside a function"):
        apply_mutations(monkeypatch, ["a-failed-fence-is-a-fence"])


@pytest.mark.long
def test_a_node_that_does_not_leave_in_time_is_evicted_by_the_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    """Some time must pass in this scenario, or the eviction would never occur."""
    evicted: list[int] = []
    real = SearchModel.evict

    def watched(model: SearchModel, number: int, target: int) -> None:
        evicted.append(target)
        real(model, number, target)

    monkeypatch.setattr(SearchModel, "evict", watched)
    scenario = SCENARIOS["group3-put-out"]
    result = search(scenario, 3000)
    assert not result.findings, describe(scenario, result.findings)
    assert 3 in evicted


def _first(name: str, **changes) -> str:
    """The trace of the first violation."""
    scenario = replace(SCENARIOS[name], **changes)
    result = search(scenario, 50_000, first_only=True)
    assert result.findings, f"no violation found in {result.states} states"
    return describe(scenario, result.findings[:1])
