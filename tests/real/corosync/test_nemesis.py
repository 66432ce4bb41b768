"""Faults from a seed: each of them once; outside CI twice, and also over knet."""

from typing import Final

import pytest

from tests.real.corosync import nemesis

NODES: Final = ("n1", "n2", "n3")
SEED: Final = 1
ROUNDS: Final = 2 * len(nemesis.FAULTS)
"""Counted in rounds and not in minutes, so that a slow machine covers the same faults."""


def drawn(seed: int, rounds: int) -> list[nemesis.Action]:
    return [action for number in range(rounds) for action in nemesis.actions(seed, number, NODES)]


def test_same_seed_gives_the_same_actions() -> None:
    assert drawn(7, 10) == drawn(7, 10)
    assert drawn(7, 10) != drawn(8, 10)
    assert list(nemesis.actions(7, 3, NODES)) != list(nemesis.actions(7, 4, NODES))


def test_every_fault_is_used_before_one_repeats() -> None:
    turns = [[nemesis.dealt(7, turn * len(nemesis.FAULTS) + n) for n in range(len(nemesis.FAULTS))] for turn in (0, 1)]
    assert [sorted(turn) for turn in turns] == [sorted(nemesis.FAULTS)] * 2
    assert turns[0] != turns[1]


def test_rounds_cover_every_action_and_every_fault() -> None:
    """Each fault happens while a client is active, with enough time for the others to notice it."""
    assert {action.what for action in drawn(SEED, ROUNDS)} == set(nemesis.WEIGHTS)
    for number in range(ROUNDS):
        client, fault, *_ = nemesis.actions(SEED, number, NODES)
        assert client.what in ("mount", "unmount")
        assert (fault.what, fault.daemon) == nemesis.dealt(SEED, number)
        assert fault.pause > 2 * nemesis.UDPU.token / 1000


@pytest.mark.process
@pytest.mark.long
@pytest.mark.parametrize(
    ("transport", "turns"),
    [("udpu", 1), *(pytest.param(each, 2, marks=pytest.mark.apart) for each in ("udpu", "knet"))],
)
def test_invariants_hold_under_every_fault(transport: str, turns: int) -> None:
    settings, rounds = nemesis.settings_of(transport), turns * len(nemesis.FAULTS)
    done = nemesis.run(seed=SEED, rounds=rounds, minutes=None, nodes=len(NODES), settings=settings)
    assert done["rounds"] == rounds
    for what, daemon in nemesis.FAULTS:
        fault = nemesis.named(what, daemon)
        assert done[fault] >= turns, f"{fault} was done {done[fault]} times only: {done}"
