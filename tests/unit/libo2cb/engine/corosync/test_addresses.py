"""The choice of a node's address: one that others can reach, or else a reason why they cannot."""

from collections.abc import Mapping, Sequence

import pytest

from libo2cb.engine.corosync.addresses import Entry, NodeAddress, choose_addresses

OWN, REAL, LOOP = 1, "10.0.0.1", "127.0.1.1"
PEER = Entry(1, 2, "b", ("10.0.0.2",))


def own(
    *addresses: str,
    used: Sequence[str] = (),
    resolved: Mapping[str, Sequence[str]] | None = None,
    has: Sequence[str] = (REAL, LOOP, "127.0.0.1"),
    peers: Sequence[Entry] = (PEER,),
) -> NodeAddress:
    """The address that is chosen for this node."""
    entries = (Entry(0, OWN, "a", addresses), *peers)
    return choose_addresses(entries, OWN, {OWN: used}, resolved or {}, has.__contains__)[OWN]


def test_reachable_address_is_preferred_to_127_0_1_1() -> None:
    both = {"db1": (LOOP, REAL)}
    assert own("db1", used=("fd00::1",), resolved=both) == NodeAddress(REAL)
    # corosync itself uses the loopback address, so /etc/hosts must be fixed and corosync restarted.
    place = own("db1", used=(LOOP,), resolved=both)
    assert place.address == REAL
    assert "corosync itself uses 127.0.1.1" in place.why
    assert place.do == "remove db1 from the line 127.0.1.1 in /etc/hosts, and restart corosync"


def test_loopback_as_the_only_address_is_reported_with_its_cause() -> None:
    place = own("db1", used=("fd00::1",), resolved={"db1": (LOOP,)})
    assert place.address == LOOP, "a node that mounts alone must keep working"
    assert place.why == "127.0.1.1 is a loopback address, and /etc/hosts assigns it to db1"
    assert place.do == "put the node's address on the cluster network into /etc/hosts"
    assert "into corosync.conf" in own("127.0.0.1").do


def test_nonlocal_address_is_reported_unless_a_local_one_exists() -> None:
    both = {"db1": ("10.0.0.9", REAL)}
    assert own("db1", resolved=both) == NodeAddress(REAL)
    assert own("db1", resolved=both, has=()).why == "no interface of this node has 10.0.0.9"
    # All nodes read the same addresses in corosync.conf, and take the first. So does this one.
    place = own("10.0.0.9", REAL)
    assert (place.address, place.why) == ("10.0.0.9", "no interface of this node has 10.0.0.9")
    assert "into corosync.conf" in place.do


def test_corosyncs_address_is_preferred_to_the_resolvers() -> None:
    # The resolver may give two nodes different answers, but they have reached each other at this address.
    entries = (Entry(0, OWN, "a", (REAL,)), Entry(1, 2, "b", ("db2",)))
    found = choose_addresses(entries, OWN, {2: ("10.0.0.2",)}, {"db2": "10.7.7.7"}, lambda _: True)
    assert found[2] == NodeAddress("10.0.0.2")


@pytest.mark.parametrize("useless", ["127.0.0.1", "0.0.0.0", "224.0.0.5", "255.255.255.255", "240.0.0.1"])  # noqa: S104
def test_peer_never_gets_a_loopback_or_unspecified_address(useless: str) -> None:
    entries = (Entry(0, OWN, "a", (REAL,)), Entry(1, 2, "b", ("db2",)))
    assert choose_addresses(entries, OWN, {}, {"db2": (useless, "10.0.0.2")}, lambda _: True)[2] == NodeAddress(
        "10.0.0.2"
    )
    assert choose_addresses(entries, OWN, {}, {"db2": (useless,)}, lambda _: True)[2] == NodeAddress("db2"), (
        "it should be reported as invalid"
    )


def test_duplicate_address_is_reported() -> None:
    entries = (Entry(0, OWN, "a", (REAL,)), Entry(1, 2, "b", ("db2",)), Entry(2, 3, "c", ("10.0.0.3",)))
    found = choose_addresses(entries, OWN, {}, {"db2": REAL}, lambda _: True)
    assert found[OWN] == NodeAddress(REAL)
    assert found[2].why == "the node with nodeid 1 also has the address 10.0.0.1"
    assert found[3] == NodeAddress("10.0.0.3")


def test_valid_setups_are_not_reported() -> None:
    # A single node as the installer named it; all nodes on one machine; a direct cable between two.
    assert own("db1", resolved={"db1": (LOOP, REAL)}, peers=()) == NodeAddress(LOOP)
    assert own("127.0.0.1", peers=(Entry(1, 2, "b", ("127.0.0.2",)),)) == NodeAddress("127.0.0.1")
    assert own("169.254.1.1", has=("169.254.1.1",), peers=(Entry(1, 2, "b", ("169.254.1.2",)),)) == NodeAddress(
        "169.254.1.1"
    )
    # The other node's name is not resolved yet, so it must not be assumed to be on this machine.
    assert own("db1", resolved={"db1": (LOOP, REAL)}, peers=(Entry(1, 2, "b", ("db2",)),)) == NodeAddress(REAL)
    assert own("fd00::1") == NodeAddress("fd00::1"), "that configfs cannot store IPv6 is reported elsewhere"
