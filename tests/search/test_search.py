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
from tests.search.__main__ import main
from tests.search.broken import break_minds
from tests.search.canon import Canon
from tests.search.explore import Finding, search, story
from tests.search.scene import Scene
from tests.search.scenes import FENCING, LONGER, SCENES, SHORT
from tests.search.world import SearchWorld


def told(scene: Scene, findings: list[Finding]) -> str:
    return "\n".join(line for finding in findings for line in story(scene, finding))


@pytest.mark.parametrize("name", [*SHORT, *(pytest.param(name, marks=pytest.mark.long) for name in LONGER)])
def test_every_state_of_a_small_model_satisfies_the_invariants_and_can_reach_a_stable_state(name: str) -> None:
    scene = SCENES[name]
    result = search(scene, 50_000)
    assert not result.findings, told(scene, result.findings)
    assert result.closed
    assert result.rests


@pytest.mark.parametrize(
    "name",
    [
        *("group2-join", "group2-join-leave", "group2-give-up", "group2-c-killed", "group2-expelled"),
        *("group2-death", "group3-death", "dlm-group2-give-up", "dlm-group2-c-killed"),
        *(pytest.param(name, marks=pytest.mark.long) for name in ("dlm-group2-death", "dlm-group3-death")),
        *(pytest.param(name, marks=pytest.mark.slow) for name in ("group2-grace", "group2-return")),
    ],
)
def test_the_reduction_loses_no_stable_state(name: str) -> None:
    scene = SCENES[name]
    whole = search(replace(scene, reduced=False), 50_000)
    reduced = search(scene, 50_000)
    assert whole.closed
    assert reduced.endings == whole.endings
    assert reduced.states < whole.states


def test_states_that_answer_a_lockin_differently_are_not_merged() -> None:
    canon = Canon(places=False)
    assert canon.part(Engine(ring=Ring(8, 1))) is not canon.part(Engine(ring=Ring(16, 1)))


def test_two_searches_find_the_same_states() -> None:
    one, two = (search(SCENES["ordering-o-killed"], 50_000) for _ in range(2))
    assert (one.states, one.steps, one.rests, one.endings) == (two.states, two.steps, two.rests, two.endings)


@pytest.mark.apart
@pytest.mark.parametrize("name", [scene.name for scene in FENCING])
def test_every_fencing_scene_is_searched_completely(name: str) -> None:
    scene = SCENES[name]
    result = search(scene)
    assert not result.findings, told(scene, result.findings)
    assert result.closed


@pytest.mark.apart
def test_no_scene_violates_an_invariant_within_four_minutes_of_search(capsys: pytest.CaptureFixture[str]) -> None:
    code, said = main(["--all", "--seconds", "240"]), capsys.readouterr().out
    assert code == 0, said
    assert f"{len(SCENES)} worlds" in said


def test_a_search_that_hits_its_limit_is_marked_incomplete() -> None:
    result = search(SCENES["group2-death"], 50)
    assert not result.closed
    assert result.states == 50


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
    assert "invariant 6" in _first("group3-cut-one-side")


def test_a_removal_that_ignores_the_links_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    real = changes.dispatch

    def blind(s: Any, number: int, cue: changes.Input, *cause: Any) -> None:
        real(s, number, changes.Input.FREE if cue is changes.Input.LINKED else cue, *cause)

    monkeypatch.setattr(changes, "dispatch", blind)
    assert "invariant 1" in _first("ordering-c-killed")


FOUND, FRESH, RESTART, ALONE = (
    "what-runs-is-taken-for-stopped",
    "a-restarted-daemon-was-never-away",
    "the-stopped-are-not-started",
    "who-is-stopped-alone-says-nothing",
)


@pytest.mark.parametrize(
    ("edits", "world", "invariant"),
    [
        (["a-grant-of-any-request"], "ordering-grant", "invariant 4"),
        (["words-of-another-change"], "group2-join-c-killed", "invariant 7"),
        (["a-statement-of-another-view"], "group2-return", "invariant 7"),
        ([FOUND, ALONE], "group2-c-killed", "invariant 3"),
        (["start-on-the-old-entry"], "dlm-ordering-death", "invariant 19"),
        (["the-lock-of-the-dead-is-kept"], "dlm-ordering-death", "invariant 3"),
        (["the-unseen-are-reset"], "dlm-all-killed", "invariant 5"),
        ([RESTART, ALONE], "group4-halves", "invariant 3"),
        pytest.param(["zero-for-an-elder-start"], "group3-unanswered", "invariant 10", marks=pytest.mark.slow),
    ],
)
def test_a_removed_rule_is_found(edits: list[str], world: str, invariant: str, monkeypatch: pytest.MonkeyPatch) -> None:
    break_minds(monkeypatch, edits)
    assert invariant in _first(world)


def test_one_message_of_a_restarted_daemon_restarts_the_group_on_all_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    """Its kernel no longer runs the group. It reports that, and no other rule is needed."""
    break_minds(monkeypatch, [FOUND, FRESH, RESTART])
    scene = SCENES["group2-c-killed"]
    result = search(scene, 5000)
    assert result.closed
    assert not result.findings, told(scene, result.findings)


def test_a_mutation_outside_a_function_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(LookupError, match="in no function"):
        break_minds(monkeypatch, ["a-failed-fence-is-a-fence"])


def test_a_node_that_does_not_leave_in_time_is_evicted_by_the_engine(monkeypatch: pytest.MonkeyPatch) -> None:
    """Some time must pass in this scene, or the eviction would never occur."""
    evicted: list[int] = []
    real = SearchWorld.evict

    def watched(world: SearchWorld, number: int, target: int) -> None:
        evicted.append(target)
        real(world, number, target)

    monkeypatch.setattr(SearchWorld, "evict", watched)
    scene = SCENES["group3-put-out"]
    result = search(scene, 3000)
    assert not result.findings, told(scene, result.findings)
    assert 3 in evicted


def _first(name: str) -> str:
    """The trace of the first violation."""
    scene = SCENES[name]
    result = search(scene, 50_000, first_only=True)
    assert result.findings, f"no violation found in {result.states} states"
    return told(scene, result.findings[:1])
