"""Faults from a seed: each of them once; in `make series` twice, and also over knet."""

from typing import Final

import pytest

from tests.real.corosync import random_faults

NODES: Final = ("n1", "n2", "n3")
SEED: Final = 1
ROUNDS: Final = 2 * len(random_faults.FAULTS)
"""Counted in rounds and not in minutes, so that a slow machine covers the same faults."""


def drawn(seed: int, rounds: int) -> list[random_faults.Action]:
    return [action for number in range(rounds) for action in random_faults.actions(seed, number, NODES)]


def test_same_seed_gives_the_same_actions() -> None:
    assert drawn(7, 10) == drawn(7, 10)
    assert drawn(7, 10) != drawn(8, 10)
    assert list(random_faults.actions(7, 3, NODES)) != list(random_faults.actions(7, 4, NODES))


def test_every_fault_is_used_before_one_repeats() -> None:
    turns = [
        [random_faults.first_fault(7, turn * len(random_faults.FAULTS) + n) for n in range(len(random_faults.FAULTS))]
        for turn in (0, 1)
    ]
    assert [sorted(turn) for turn in turns] == [sorted(random_faults.FAULTS)] * 2
    assert turns[0] != turns[1]


def test_rounds_cover_every_action_and_every_fault() -> None:
    """Each fault happens while a client is active, with enough time for the others to notice it."""
    assert {action.what for action in drawn(SEED, ROUNDS)} == set(random_faults.WEIGHTS)
    for number in range(ROUNDS):
        client, fault, *_ = random_faults.actions(SEED, number, NODES)
        assert client.what in ("mount", "unmount")
        assert (fault.what, fault.daemon) == random_faults.first_fault(SEED, number)
        assert fault.pause > 2 * random_faults.UDPU.token / 1000


@pytest.mark.process
@pytest.mark.apart
@pytest.mark.parametrize(
    ("transport", "turns"),
    [("udpu", 1), *(pytest.param(each, 2, marks=pytest.mark.series) for each in ("udpu", "knet"))],
)
def test_invariants_hold_under_every_fault(transport: str, turns: int) -> None:
    settings, rounds = random_faults.settings_of(transport), turns * len(random_faults.FAULTS)
    done = random_faults.run(seed=SEED, rounds=rounds, minutes=None, nodes=len(NODES), settings=settings)
    assert done["rounds"] == rounds
    for what, daemon in random_faults.FAULTS:
        fault = random_faults.named(what, daemon)
        assert done[fault] >= turns, f"{fault} was done {done[fault]} times only: {done}"
