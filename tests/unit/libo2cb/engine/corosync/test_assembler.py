"""Joining the two callbacks of corosync's quorum service into one Members event, in either order."""

from hypothesis import given
from hypothesis import strategies as st

from libo2cb.engine.corosync.assembler import QuorumTracker
from libo2cb.engine.corosync.callbacks import NodeList, Quorate
from libo2cb.engine.port import Members
from protocol.identity import Ring

ONE, TWO, THREE = Ring(5, 1), Ring(9, 1), Ring(13, 1)


def all_of(assembler: QuorumTracker, *output: NodeList | Quorate) -> list[Members]:
    return [event for s in output if (event := assembler.handle(s)) is not None]


def quorate(ring: Ring) -> Quorate:
    return Quorate(ring, quorate=True)


def test_first_ring_is_reported_once_both_callbacks_have_arrived() -> None:
    assembler = QuorumTracker()
    assert assembler.handle(NodeList(ONE, (3, 1, 2), (), ())) is None, "its quorum is not known"
    assert assembler.handle(quorate(ONE)) == Members(ONE, True, (1, 2, 3), (1, 2, 3), ())


def test_order_of_the_two_callbacks_does_not_matter() -> None:
    messages = (NodeList(TWO, (1, 2), (), (3,)), Quorate(TWO, quorate=False))
    for order in (messages, messages[::-1]):
        assembler = QuorumTracker()
        all_of(assembler, NodeList(ONE, (1, 2, 3), (), ()), quorate(ONE))
        assert all_of(assembler, *order) == [Members(TWO, False, (1, 2), (), (3,))]


def test_a_restart_faster_than_the_token_has_the_node_in_both_lists() -> None:
    assembler = QuorumTracker()
    all_of(assembler, NodeList(ONE, (1, 2, 3), (), ()), quorate(ONE))
    reported = all_of(assembler, NodeList(TWO, (1, 2, 3), (3,), (3,)), quorate(TWO))
    assert reported == [Members(TWO, True, (1, 2, 3), (3,), (3,))]


def test_changes_of_a_superseded_ring_are_kept() -> None:
    assembler = QuorumTracker()
    all_of(assembler, NodeList(ONE, (1, 2, 3), (), ()), quorate(ONE))
    overtaken = NodeList(TWO, (1, 2), (), (3,)), NodeList(THREE, (1, 2, 3), (3,), ()), quorate(THREE)
    assert all_of(assembler, *overtaken) == [Members(THREE, True, (1, 2, 3), (3,), (3,))]


def test_node_that_joined_and_left_unreported_is_in_no_list() -> None:
    assembler = QuorumTracker()
    all_of(assembler, NodeList(ONE, (1, 2), (), ()), quorate(ONE))
    passing = NodeList(TWO, (1, 2, 3), (3,), ()), NodeList(THREE, (1, 2), (), (3,)), quorate(THREE)
    assert all_of(assembler, *passing) == [Members(THREE, True, (1, 2), (), ())]


def test_quorum_callback_alone_is_reported_only_on_a_change() -> None:
    assembler = QuorumTracker()
    all_of(assembler, NodeList(ONE, (1, 2), (), ()), quorate(ONE))
    again = quorate(ONE), Quorate(ONE, quorate=False), Quorate(ONE, quorate=False)
    assert all_of(assembler, *again) == [Members(ONE, False, (1, 2), (), ())]


def test_quorum_for_another_ring_waits_for_its_member_list() -> None:
    assembler = QuorumTracker()
    all_of(assembler, NodeList(ONE, (1,), (), ()))
    assert all_of(assembler, quorate(TWO)) == []
    assert all_of(assembler, NodeList(TWO, (1, 2), (2,), ())) == [Members(TWO, True, (1, 2), (1, 2), ())]


def test_empty_ring_is_not_reported() -> None:
    assert all_of(QuorumTracker(), NodeList(Ring(0, 0), (), (), ()), quorate(Ring(0, 0))) == []


@st.composite
def lives(draw: st.DrawFn) -> list[tuple[dict[int, int], bool]]:
    """A sequence of rings: the boot of each member, and whether the quorum callback arrives in time."""
    rings = []
    life = dict.fromkeys(range(1, 5), 0)
    for _ in range(draw(st.integers(1, 8))):
        for node in draw(st.sets(st.integers(2, 4))):
            life[node] += 1
        here = draw(st.sets(st.integers(2, 4))) | {1}
        rings.append(({node: life[node] for node in here}, draw(st.booleans())))
    return rings


@given(lives())
def test_joined_and_left_always_lead_from_the_last_event_to_the_current_ring(
    rings: list[tuple[dict[int, int], bool]],
) -> None:
    assembler = QuorumTracker()
    before: dict[int, int] = {}
    reported: dict[int, int] | None = None
    for sequence, (here, counted) in enumerate(rings, 1):
        ring = Ring(sequence, 1)
        joined = tuple(n for n in here if before.get(n) != here[n])
        left = tuple(n for n in before if here.get(n) != before[n])
        events = all_of(assembler, NodeList(ring, tuple(here), joined, left), *([quorate(ring)] if counted else []))
        assert len(events) == counted
        for event in events:
            assert (event.ring, event.members) == (ring, tuple(sorted(here)))
            if reported is None:
                assert (event.joined, event.left) == (event.members, ())
            else:
                # Every reported boot that has ended is in left, and every new boot in joined.
                assert {n for n in reported if here.get(n) != reported[n]} <= set(event.left) <= set(reported)
                assert {n for n in here if reported.get(n) != here[n]} <= set(event.joined)
                assert set(reported) - set(event.left) | set(event.joined) == set(here)
            reported = dict(here)
        before = here
