"""A node is evicted only if the cluster keeps its quorum without it."""

from hypothesis import given
from hypothesis import strategies as st

from libo2cb.engine.port import ConfiguredNode
from ocfs2_controld.core import votes
from ocfs2_controld.core.cluster import Engine, Eviction
from ocfs2_controld.core.state import State
from ocfs2_controld.drivers.links.driver import LINKS
from protocol.frozen import FrozenMap
from tests.support.settings import settings_for

NOW = 100.0


def state(configured: int, members: set[int], going: dict[int, float], *, two_node: bool = False) -> State:
    """The state of the lowest member. `going` has the time at which each eviction is due."""
    nodes = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in range(1, configured + 1))
    engine = Engine(up=True, local=min(members), nodes=nodes, two_node=two_node, members=frozenset(members))
    must = FrozenMap({n: Eviction(at, "others have recovered it", daemon=False) for n, at in going.items()})
    return State(settings_for("boot1", "run1", 101, LINKS), engine=engine, evictions=must)


def due(
    configured: int, members: set[int], going: dict[int, float], *, two_node: bool = False
) -> tuple[object, object]:
    return votes.due_evictions(state(configured, members, going, two_node=two_node), NOW)


def test_node_whose_vote_is_needed_is_not_evicted() -> None:
    assert due(3, {1, 2, 3}, {2: 0.0}) == ((2,), ())
    assert due(3, {1, 2}, {2: 0.0}) == ((), (2,))
    assert due(2, {1, 2}, {2: 0.0}) == ((), (2,))
    assert due(2, {1, 2}, {2: 0.0}, two_node=True) == ((2,), ())


def test_evictions_stop_at_the_quorum() -> None:
    four = {2: 0.0, 3: 0.0, 4: 0.0, 5: 0.0}
    assert due(8, {1, 2, 3, 4, 5}, four) == ((), (2, 3, 4, 5))
    assert due(8, {1, 2, 3, 4, 5, 6, 7}, four) == ((2, 3), (4, 5))
    assert due(8, {1, 2, 3, 4, 5, 6, 7, 8}, four) == ((2, 3, 4), (5,))


def test_pending_eviction_counts_as_a_lost_vote() -> None:
    # n2's eviction was requested, and n3 was asked to leave a moment ago.
    assert due(5, {1, 2, 3, 4, 5}, {2: NOW + 30, 3: NOW + 1, 4: 0.0}) == ((), (4,))
    assert due(5, {1, 2, 3, 4, 5}, {3: NOW + 1, 4: 0.0}) == ((4,), ())


def test_absent_node_and_local_node_are_not_evicted() -> None:
    assert due(5, {1, 2, 3, 4}, {5: 0.0}) == ((), ())
    assert due(5, {1, 2, 3, 4}, {1: 0.0, 2: 0.0}) == ((), (2,))


@given(
    st.integers(1, 9).flatmap(
        lambda count: st.tuples(
            st.just(count),
            st.sets(st.integers(1, count + 1), min_size=1),
            st.dictionaries(st.integers(1, count + 1), st.sampled_from([0.0, NOW, NOW + 1])),
        )
    ),
    st.booleans(),
)
def test_eviction_never_costs_an_existing_quorum(
    cluster: tuple[int, set[int], dict[int, float]], two_node: bool
) -> None:
    count, members, going = cluster
    two_node = two_node and count == 2
    here = state(count, members, going, two_node=two_node)
    go, stay = votes.due_evictions(here, NOW)
    assert {*go, *stay} == {n for n, at in going.items() if n in members and n != min(members) and at <= NOW}
    every = {*range(1, count + 1), *members}
    left = members - {*go} - {n for n, at in going.items() if at > NOW}
    if go:
        assert len(left) >= (1 if two_node else len(every) // 2 + 1)
