"""The pure difference between wanted and existing node entries."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from libo2cb.engine.port import ConfiguredNode
from libo2cb.kernel.o2cb.port import NodeEntry
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.topology import (
    NOTHING,
    ORPHANS,
    Conflict,
    Difference,
    Make,
    Nothing,
    Remove,
    difference,
    identity_of,
    invalid_nodes,
    wanted_nodes,
)
from protocol.identity import NodeIdentity

PORT = 7777
UNSET = "0.0.0.0"  # noqa: S104 (the kernel's "not set")


def ident(number: int, name: str = "", address: str = "") -> NodeIdentity:
    return NodeIdentity(number, address or f"10.0.0.{number}", PORT, name or f"n{number}")


def stands(number: int, name: str = "", address: str = "", *, local: bool = False) -> NodeEntry:
    i = ident(number, name, address)
    return NodeEntry(i.name, i.number, i.address, i.port, local)


def bare(name: str) -> NodeEntry:
    return NodeEntry(name, 0, UNSET, 0, local=False)


def test_only_valid_configured_members_are_wanted() -> None:
    nodes = (
        ConfiguredNode(0, "zero", "10.0.0.9"),
        ConfiguredNode(1, "n1", "10.0.0.1"),
        ConfiguredNode(2, "n2", "fe80::2"),
        ConfiguredNode(3, "n3", "10.0.0.3"),
        ConfiguredNode(4, "n4", "10.0.0.4"),
        ConfiguredNode(255, "far", "10.0.0.8"),
        ConfiguredNode(6, "a/b", "10.0.0.6"),
    )
    here = (0, 1, 2, 3, 6, 255, 77)
    assert [w.number for w in wanted_nodes(PORT, nodes, here, 1)] == [1, 3]
    assert [w.number for w in wanted_nodes(PORT, nodes, DRIVERS["classic"].wanted_numbers(nodes, here), 1)] == [1, 3, 4]
    assert [u.number for u in invalid_nodes(nodes, PORT)] == [0, 2, 255, 6]
    assert all(u.name in u.why for u in invalid_nodes(nodes, PORT) if u.name.isalnum())


def test_the_local_node_is_wanted_before_it_is_a_member() -> None:
    nodes = (ConfiguredNode(1, "n1", "10.0.0.1"), ConfiguredNode(2, "n2", "10.0.0.2"))
    assert wanted_nodes(PORT, nodes, (), 1) == (identity_of(nodes[0], PORT),)


def test_correct_entry_needs_no_change() -> None:
    d = Difference([ident(1), ident(2)], [stands(1, local=True), stands(2)], 1)
    assert d.need(1) == d.need(2) == NOTHING
    assert d.numbers() == [1, 2]


@pytest.mark.parametrize(
    "standing",
    [
        stands(2, address="10.0.0.99"),
        stands(2, name="other"),
        stands(2, local=True),
        NodeEntry("n2", 2, "10.0.0.2", 7778, local=False),
    ],
)
def test_entry_with_another_identity_is_removed_first(standing: NodeEntry) -> None:
    assert Difference([ident(2)], [standing], 1).need(2) == Remove(standing.name, ident(2))


def test_local_entry_without_the_local_flag_is_replaced() -> None:
    assert Difference([ident(1)], [stands(1)], 1).need(1) == Remove("n1", ident(1))


def test_directory_without_a_number_is_matched_by_name() -> None:
    d = Difference([ident(2)], [bare("n2"), bare("left")], 1)
    assert d.need(2) == Remove("n2", ident(2))
    assert d.need(ORPHANS) == Remove("left", None)
    assert Difference([ident(2)], [bare("n2")], 1).need(ORPHANS) == NOTHING


def test_entry_counts_as_existing_under_any_directory_name() -> None:
    d = Difference([ident(2, "db2"), ident(3)], [stands(2), stands(3, address="10.0.0.9")], 1)
    assert d.need(2) == Remove("n2", ident(2, "db2")), "it should be renamed once nothing references it"
    assert d.exists(ident(2, "db2"))
    assert d.renamed() == (2,), "nothing should wait for the rename"


def test_node_is_named_by_its_address_while_its_name_is_taken() -> None:
    # The directories have the nodes' former names, and n3's filesystems still reference its directory.
    wanted, old = [ident(2, "n3"), ident(3, "db3")], stands(3)
    by_address = ident(2, "10.0.0.2")
    assert Difference(wanted, [old], 1).need(2) == Make(by_address)
    there = stands(2, "10.0.0.2")
    assert Difference(wanted, [old, there], 1).need(2) == NOTHING
    assert Difference(wanted, [stands(3, "db3"), there], 1).need(2) == Remove("10.0.0.2", ident(2, "n3"))


def test_address_or_name_used_by_another_entry_is_a_conflict() -> None:
    taken = [stands(2), stands(4, "10.0.0.3")]
    assert Difference([ident(3, "n2")], taken, 1).need(3) == Conflict(ident(3, "n2"), "n2", "the name n2")
    by_address = Difference([ident(3, address="10.0.0.2")], [stands(2)], 1)
    assert by_address.need(3) == Conflict(ident(3, address="10.0.0.2"), "n2", "the address 10.0.0.2:7777")


def test_difference_is_cached_by_its_inputs() -> None:
    wanted, standing = (ident(1), ident(2)), (stands(1, local=True), stands(2))
    first = difference(wanted, standing, 1)
    assert first.differing() == ()
    assert difference(wanted, standing, 1) is first
    assert difference(wanted, standing, 2).differing() == (1, 2), "both have the wrong local flag"
    assert difference(wanted, standing, 1) is first, "each simulated node should have its own cache entry"
    assert difference(wanted, standing[:1], 1).need(2) == Make(ident(2))
    assert difference(wanted[:1], standing, 1).need(2) == Remove("n2", None)


numbers = st.integers(1, 4)
names = st.sampled_from(["a", "b", "c", "d"])
addresses = st.sampled_from([f"10.0.0.{i}" for i in range(1, 5)])
identities = st.builds(NodeIdentity, numbers, addresses, st.just(PORT), names)


def alone(items: list[NodeIdentity]) -> list[NodeIdentity]:
    """A subset without duplicate numbers, names or addresses."""
    kept: list[NodeIdentity] = []
    for i in items:
        if all(k.number != i.number and k.name != i.name and k.address != i.address for k in kept):
            kept.append(i)
    return kept


@given(st.lists(identities, max_size=4).map(alone), st.lists(identities, max_size=4).map(alone), st.sets(names))
def test_steps_converge_to_the_wanted_nodes_from_any_tree(
    wanted: list[NodeIdentity], old: list[NodeIdentity], bares: set[str]
) -> None:
    tree = {i.name: NodeEntry(i.name, i.number, i.address, i.port, local=False) for i in old}
    tree |= {name: bare(name) for name in bares if name not in tree}
    for _ in range(30):
        d = Difference(wanted, tree.values(), None)
        steps = [n for n in map(d.need, d.numbers()) if not isinstance(n, Nothing)]
        assert [d.need(number) for number in d.differing()] == steps
        if not steps:
            break
        possible = [s for s in steps if not isinstance(s, Conflict)]
        assert possible, "deadlock: no step is possible"
        match possible[0]:
            case Remove(name):
                assert all(tree[name].identity != w for w in wanted), "a correct entry was removed"
                del tree[name]
            case Make(i):
                assert i.name not in tree
                assert all(s.number != i.number and s.address != i.address for s in tree.values())
                tree[i.name] = NodeEntry(i.name, i.number, i.address, i.port, local=False)
    assert sorted(s.identity for s in tree.values()) == sorted(wanted)
