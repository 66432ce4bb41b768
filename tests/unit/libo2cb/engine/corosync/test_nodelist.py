"""The configured nodes, as they are read from corosync's keys."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from libo2cb.engine.corosync import nodelist
from libo2cb.engine.corosync.callbacks import Value
from libo2cb.engine.port import ConfiguredNode


def entry(position: int, number: int, name: str = "", *rings: str) -> dict[str, Value]:
    prefix = f"nodelist.node.{position}"
    keys: dict[str, Value] = {f"{prefix}.nodeid": number}
    if name:
        keys[f"{prefix}.name"] = name
    return keys | {f"{prefix}.ring{link}_addr": address for link, address in enumerate(rings) if address}


def cluster(*entries: dict[str, Value], **more: Value) -> dict[str, Value]:
    keys: dict[str, Value] = {"totem.cluster_name": "prod", "nodelist.local_node_pos": 0}
    for each in entries:
        keys |= each
    return keys | more


def read(
    keys: dict[str, Value], local: int = 1, host: str = "n1", **resolved: str
) -> tuple[tuple[ConfiguredNode, ...], str]:
    found = nodelist.read(keys, local, host, resolved)
    return found.nodes, " | ".join(found.notes)


N1, N2 = entry(0, 1, "n1", "10.0.0.1"), entry(1, 2, "n2", "10.0.0.2")


def test_a_plain_cluster_has_nothing_to_note() -> None:
    found = nodelist.read(cluster(N1, N2), 1, "n1", {})
    assert found.cluster == "prod"
    assert found.nodes == (ConfiguredNode(1, "n1", "10.0.0.1"), ConfiguredNode(2, "n2", "10.0.0.2"))
    assert (found.two_node, found.notes) == (False, ())


def test_nodes_are_sorted_by_nodeid_not_by_position() -> None:
    nodes, notes = read(cluster(entry(7, 3, "c", "10.0.0.3"), entry(10, 1, "n1", "10.0.0.1")))
    assert [(n.number, n.name) for n in nodes] == [(1, "n1"), (3, "c")]
    assert notes == ""


@pytest.mark.parametrize(
    ("rings", "address", "asked"),
    [
        (("10.0.0.1",), "10.0.0.1", set()),
        (("10.0.0.1", "10.1.0.1"), "10.0.0.1", set()),
        (("fd00::1", "10.1.0.1"), "10.1.0.1", set()),
        (("db1", "10.1.0.1"), "10.1.0.1", set()),
        (("", "10.1.0.1"), "10.1.0.1", set()),
        (("db1",), "10.9.9.1", {"db1"}),
        (("fd00::1", "db1"), "10.9.9.1", {"db1"}),
        (("lost", "db1"), "10.9.9.1", {"lost", "db1"}),
        (("lost",), "lost", {"lost"}),
        (("fd00::1",), "fd00::1", set()),
        ((), "", set()),
        (("10.0.0.300",), "10.0.0.300", {"10.0.0.300"}),
    ],
)
def test_node_address_is_chosen_from_its_links(rings: tuple[str, ...], address: str, asked: set[str]) -> None:
    keys = cluster(entry(0, 1, "n1", *rings))
    assert nodelist.host_names(keys) == asked
    nodes, _ = read(keys, db1="10.9.9.1")
    assert nodes == (ConfiguredNode(1, "n1", address),)


def test_the_tenth_link_comes_after_the_second() -> None:
    keys = cluster(
        {"nodelist.node.0.nodeid": 1, "nodelist.node.0.ring10_addr": "10.10.0.1"},
        {"nodelist.node.0.name": "n1", "nodelist.node.0.ring2_addr": "10.2.0.1"},
    )
    assert read(keys)[0] == (ConfiguredNode(1, "n1", "10.2.0.1"),)


def test_only_host_names_that_block_a_node_are_retried() -> None:
    keys = cluster(entry(0, 1, "n1", "lost", "db1"), entry(1, 2, "n2", "gone"), entry(2, 3, "n3", "fd00::1"))
    assert nodelist.read(keys, 1, "n1", {"db1": "10.9.9.1"}).unresolved == {"gone"}


def test_fallback_link_and_unresolved_name_are_noted_with_the_node() -> None:
    _, notes = read(cluster(entry(0, 1, "n1", "fd00::1", "10.1.0.1"), entry(1, 2, "n2", "lost")))
    assert "node n1: ring0_addr is fd00::1, so OCFS2 uses its other link, 10.1.0.1" in notes
    assert "node n2: no IPv4 address was found for lost" in notes


def test_unnamed_node_is_called_by_its_host_name_or_address() -> None:
    # The host names do not follow the nodeids: node3 is another machine than the one with nodeid 3.
    hosts = ("node1", "node3", "node22")
    keys = cluster(*(entry(i, i + 1, "", host) for i, host in enumerate(hosts)))
    found = nodelist.read(keys, 1, "node1", {host: f"10.0.0.{i}" for i, host in enumerate(hosts, 1)})
    assert [n.name for n in found.nodes] == ["node1", "node3", "node22"]
    assert found.notes == (), "all nodes derive the same names"
    nodes, notes = read(cluster(entry(0, 1, "", "10.0.0.1"), entry(1, 2, "", "10.0.0.2")), host="db1")
    assert [n.name for n in nodes] == ["10.0.0.1", "10.0.0.2"]
    assert (
        "node 2 has no name in corosync.conf and is called 10.0.0.2 after its address, also in other programs" in notes
    )
    _, notes = read(cluster(entry(0, 1, "", "ring_a"), N2), host="db1", ring_a="10.0.0.1")
    assert "is called ring_a, not db1: set name:" in notes
    nodes, _ = read(cluster(N1, entry(1, 2)))
    assert nodes[1].name == "nodeid 2", "the fallback must not look like a host name"


@pytest.mark.parametrize("addresses", [("n1.shop.test", "n2.shop.test"), ("ring1", "N2"), ("10.0.0.1", "10.0.0.2")])
def test_a_node_has_the_same_name_on_every_machine(addresses: tuple[str, str]) -> None:
    keys = cluster(*(entry(i, i + 1, "", address) for i, address in enumerate(addresses)))
    for local in (1, 2):
        assert tuple(n.name for n in nodelist.read(keys, local, f"n{local}", {}).nodes) == addresses


def test_node_names_are_made_unique() -> None:
    def named(*entries: dict[str, Value]) -> list[str]:
        nodes, notes = read(cluster(*entries), host="a", Db2="10.0.0.2")
        assert "2 nodes are called " in notes
        return [n.name for n in nodes]

    assert named(N1, entry(1, 2, "b", "10.0.0.2"), entry(2, 3, "b", "10.0.0.3")) == ["n1", "10.0.0.2", "10.0.0.3"]
    assert named(N1, entry(1, 2, "", "Db2"), entry(2, 3, "db2", "10.0.0.3")) == ["n1", "10.0.0.2", "10.0.0.3"]
    assert named(N1, entry(1, 2, "b", "10.0.0.2"), entry(2, 3, "b", "10.0.0.2")) == ["n1", "nodeid 2", "nodeid 3"]


@pytest.mark.parametrize(
    ("name", "host", "output"),
    [
        ("db1", "db1", False),
        ("db1", "db1.example.com", False),
        ("db1.example.com", "db1", False),
        ("db1", "db2", True),
        ("db1", "", False),
    ],
)
def test_name_that_differs_from_the_host_name_is_noted(name: str, host: str, output: bool) -> None:
    _, notes = read(cluster(entry(0, 1, name, "10.0.0.1"), N2), host=host)
    assert ("its host name is" in notes) is output


def test_duplicate_nodeid_keeps_the_first_node_and_names_both() -> None:
    nodes, notes = read(cluster(N1, entry(1, 1, "twin", "10.0.0.9"), entry(2, 3, "n1", "10.0.0.3")))
    assert [n.number for n in nodes] == [1, 3]
    assert "nodeid 1, n1 and twin" in notes
    assert "2 nodes are called n1" in notes


def test_node_without_a_nodeid_gets_the_invalid_number_0() -> None:
    nodes, _ = read(cluster(N1, {"nodelist.node.1.name": "n2", "nodelist.node.1.ring0_addr": "10.0.0.2"}))
    assert nodes[0] == ConfiguredNode(0, "n2", "10.0.0.2")


@pytest.mark.parametrize(
    ("nodes", "keys", "two"),
    [
        (2, {"runtime.votequorum.two_node": 1}, True),
        (2, {"runtime.votequorum.two_node": 0, "quorum.two_node": 1}, False),
        (2, {"quorum.two_node": 1}, True),
        (3, {"quorum.two_node": 1}, False),
        (2, {}, False),
    ],
)
def test_two_node_mode_is_detected(nodes: int, keys: dict[str, Value], two: bool) -> None:
    entries = (entry(i, i + 1, f"n{i + 1}", f"10.0.0.{i + 1}") for i in range(nodes))
    found = nodelist.read(cluster(*entries, **keys), 1, "n1", {})
    assert found.two_node is two
    assert any("delete two_node" in note for note in found.notes) == (nodes == 3)


def test_missing_nodelist_or_missing_local_node_is_noted() -> None:
    assert "no nodelist" in read(cluster())[1]
    keys = cluster(N1, N2)
    del keys["nodelist.local_node_pos"]
    assert "this node, number 9, is not in the nodelist" in read(keys, local=9)[1]


def test_a_cluster_without_a_name_is_noted() -> None:
    found = nodelist.read(N1, 1, "n1", {})
    assert found.cluster == ""
    assert [note.split(":")[0] for note in found.notes] == ["corosync.conf has no cluster_name"]


def test_a_ring_of_more_than_128_nodes_is_too_large_for_the_group() -> None:
    keys = cluster(*(entry(i, i + 1, f"n{i + 1}", f"10.0.0.{i + 1}") for i in range(129)))
    nodes, notes = read(keys)
    assert len(nodes) == 129, "all should still be configured"
    assert not notes, "only ocfs2_controld needs the group, and reports this itself"
    assert not any(nodelist.can_join_cpg(keys, n) for n in (1, 128, 129)), "each node would receive the whole ring"
    some = cluster(*(entry(i, i + 1, f"n{i + 1}", f"10.0.0.{i + 1}") for i in range(128)))
    assert nodelist.can_join_cpg(some, 1)
    assert not nodelist.can_join_cpg(some, 500), "a node outside the list adds one member"
    assert nodelist.can_join_cpg({}, 500)


KEYS = st.one_of(
    st.sampled_from(["totem.cluster_name", "quorum.two_node", "nodelist.local_node_pos", "nodelist.node.x.nodeid"]),
    st.builds(
        "nodelist.node.{}.{}".format,
        st.integers(0, 3),
        st.sampled_from(["nodeid", "name", "ring0_addr", "ring1_addr", "ring_addr", "quorum_votes"]),
    ),
)
VALUES = st.one_of(st.integers(0, 300), st.text(max_size=8), st.binary(max_size=4), st.floats(), st.just("10.0.0.1"))


@given(st.dictionaries(KEYS, VALUES), st.integers(0, 300), st.text(max_size=5))
def test_every_entry_becomes_a_node_or_a_note_for_any_keys(keys: dict[str, Value], local: int, host: str) -> None:
    found = nodelist.read(keys, local, host, {})
    positions = {key.split(".")[2] for key in keys if nodelist._KEY.fullmatch(key)}
    ignored = sum("is ignored" in note or "second is" in note for note in found.notes)
    assert len(found.nodes) + ignored == len(positions)
    assert [n.number for n in found.nodes] == sorted({n.number for n in found.nodes})
    assert all(n.name for n in found.nodes)
    assert len({n.name for n in found.nodes}) == len(found.nodes)


@pytest.mark.parametrize(
    ("rings", "used", "resolved", "address"),
    [
        (("FD00:0::1",), (), {}, "fd00::1"),
        (("fe80::1", "fd00::1"), (), {}, "fd00::1"),
        (("fd00::1", "10.1.0.1"), (), {}, "10.1.0.1"),
        (("db1",), ("fd00::1",), {"db1": ("fd00::9",)}, "fd00::1"),
        (("db1",), ("fd00::1",), {"db1": ("127.0.1.1",)}, "fd00::1"),
        (("db1",), ("fd00::1",), {"db1": ("10.1.0.1",)}, "10.1.0.1"),
        (("fd00::1", "db1"), (), {}, "db1"),
        (("db1",), ("fd00::1",), {}, "db1"),
    ],
)
def test_the_dlm_uses_ipv6_once_it_is_known_that_there_is_no_ipv4(rings, used, resolved, address) -> None:
    keys = cluster(entry(0, 1, "n1", *rings), entry(1, 2, "n2", "fd00::2"))
    found = nodelist.read(keys, 1, "n1", resolved, used={1: used}, dlm=True)
    assert found.nodes[0] == ConfiguredNode(1, "n1", address)
    assert found.unresolved == {address} & {"db1"}


def test_dlm_addr_changes_the_address_for_the_dlm_alone_and_never_a_name() -> None:
    keys = cluster(entry(0, 1, "", "10.0.0.1"), N2) | {"nodelist.node.0.dlm_addr": "10.1.0.1"}
    assert nodelist.read(keys, 1, "n1", {}, dlm=True).nodes == (
        ConfiguredNode(1, "10.0.0.1", "10.1.0.1", ring_address="10.0.0.1"),
        ConfiguredNode(2, "n2", "10.0.0.2"),
    )
    nodes, notes = read(keys)
    assert nodes[0].address == "10.0.0.1"
    assert "dlm_addr is ignored" in notes


def test_a_dlm_addr_that_is_missing_here_or_used_twice_is_named() -> None:
    keys = cluster(N1, N2) | {f"nodelist.node.{position}.dlm_addr": "fd01::1" for position in (0, 1)}
    found = nodelist.read(keys, 1, "n1", {}, has=lambda address: ":" not in address, dlm=True)
    assert [node.unreached for node in found.nodes] == [
        "no interface of this node has fd01::1",
        "the node with nodeid 1 also has the address fd01::1",
    ]
    assert found.unresolved, "the interface may come up later"
