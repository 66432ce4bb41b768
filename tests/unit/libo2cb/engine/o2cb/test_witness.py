"""The proof that a node was reset, from its silence in several regions. tests/o2hb covers a single region."""

import pytest

from libo2cb.engine.o2cb.witness import Slot, Witness, has_restarted, is_reset, observe, why_unprovable

DEAD = 18
ARMED = (("A", 7), ("B", 7))


def watched(last_beat=10, until=100, generation=7):
    """Node 1 reads a region each second. Node 2 heartbeats until some time, and may then write another generation."""
    witness = Witness()
    for now in range(until):
        other = Slot(min(now, last_beat) // 2, generation if now >= last_beat else 7, DEAD)
        witness = observe(witness, 1, {1: Slot(now // 2, 5, DEAD), 2: other}, now, now)
    return witness


def test_a_node_must_be_silent_in_every_region():
    assert is_reset({"A": watched(), "B": watched()}, 2, ARMED)
    assert not is_reset({"A": watched(), "B": watched(last_beat=90)}, 2, ARMED)


def test_silence_counts_only_while_a_region_can_be_read():
    assert not is_reset({"A": watched(), "B": watched(until=10 + 2 * DEAD)}, 2, ARMED)
    assert is_reset({"A": watched(), "B": watched(until=11 + 2 * DEAD)}, 2, ARMED)


@pytest.mark.parametrize(
    ("regions", "why"),
    [
        ({"A": watched()}, "other heartbeat regions"),
        ({"A": watched(), "B": Witness()}, "has not been read"),
        ({"A": watched(), "B": watched(generation=0)}, "was stopped"),
        ({"A": watched(), "B": watched(generation=8)}, "was restarted"),
        ({"A": watched(), "B": watched(last_beat=4)}, "did not see it beat"),
    ],
)
def test_one_unprovable_region_prevents_the_proof(regions, why):
    assert why in why_unprovable(regions, 2, ARMED)
    assert not is_reset(regions, 2, ARMED)


@pytest.mark.parametrize(("gap", "provable"), [(DEAD // 2, True), (DEAD, False)])
def test_node_must_be_witnessed_again_after_a_long_gap_in_our_reads(gap, provable):
    slots = {1: Slot(99, 5, DEAD), 2: Slot(99, 7, DEAD)}
    witness = observe(watched(until=10), 1, slots, 9 + gap, 9 + gap)
    assert (why_unprovable({"A": witness}, 2, ARMED[:1]) == "") is provable


def test_a_restart_needs_a_new_generation_everywhere_and_reads_that_are_newer_than_the_roster():
    new = watched(generation=8)
    assert has_restarted({"A": new, "B": new}, 2, ARMED, since=50)
    assert not has_restarted({"A": new, "B": watched()}, 2, ARMED, since=50)
    assert not has_restarted({"A": new, "B": new}, 2, ARMED, since=99)
