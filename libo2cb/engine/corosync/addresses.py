"""Chooses the address at which the other nodes' kernels reach each node. It does no I/O.

The sources, in order of preference:

1. *written*: the IPv4 addresses in its nodelist entry, in link order. They are the same on all nodes.
2. *used*: the addresses that corosync itself uses for it, which it resolved once, at startup.
3. *resolved*: the current addresses of its host names. corosync may use IPv6, which the kernel's tree cannot hold.

Loopback addresses are skipped, unless all nodes are on one machine:

    Debian's installer maps A's own name to 127.0.1.1 in A's /etc/hosts. B knows A as 10.0.0.1, and corosync uses
    IPv6. If A's own node entry had 127.0.1.1, its kernel would listen there, and B's mount would wait in vain.

The DLM has two more choices: a node's dlm_addr overrides all this, and a node without an IPv4 address is reached over
IPv6. A node with both is reached over IPv4.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, TypeAlias

from protocol.frozen import frozen

Names: TypeAlias = Mapping[str, str | Sequence[str]]
"""Maps each host name to one or several addresses."""
_HOSTS: Final = "/etc/hosts"


@frozen
class Entry:
    """An entry of the nodelist.

    Attributes:
        position: its index in the list, which has no other meaning.
        number: its nodeid; 0 without one.
        name: its name; empty without one.
        addresses: ring0_addr and so on, in this order.
        dlm_address: its dlm_addr; empty without one.
    """

    position: int
    number: int
    name: str
    addresses: tuple[str, ...]
    dlm_address: str = ""

    @property
    def host(self) -> str:
        """The first host name among its addresses; empty without one."""
        return next((a for a in self.addresses if is_host_name(a)), "")


@frozen
class NodeAddress:
    """The address chosen for a node.

    Attributes:
        address: an IP address or, if there is none, whatever the nodelist has instead.
        why: why other nodes cannot reach it there; empty if no problem is known.
        do: the remedy for that problem.
    """

    address: str
    why: str = ""
    do: str = ""


@frozen
class _Candidates:
    """A node's candidate IPv4 addresses: those in the nodelist, and those from corosync or the resolver."""

    written: tuple[str, ...]
    asked: tuple[str, ...]

    @property
    def all(self) -> tuple[str, ...]:
        return (*self.written, *self.asked)


@lru_cache(maxsize=4096)
def _parsed(address: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_address(address)
    except ValueError:
        return None


def is_ipv4(address: str) -> bool:
    """Return whether this is an IPv4 address."""
    return isinstance(_parsed(address), IPv4Address)


def is_host_name(address: str) -> bool:
    """Return whether this is a host name rather than an IPv4 or IPv6 address."""
    return bool(address) and ":" not in address and _parsed(address) is None


def is_loopback(address: str) -> bool:
    """Return whether this is a loopback address."""
    found = _parsed(address)
    return found is not None and found.is_loopback


def is_outside(address: str) -> bool:
    """Return whether this is an IPv4 address that another machine can have."""
    found = _parsed(address)
    return isinstance(found, IPv4Address) and not found.is_loopback and not _is_unassignable(found)


def _is_unassignable(address: IPv4Address) -> bool:
    """Return whether no host can have this address: 0.0.0.0, multicast, or reserved like 255.255.255.255."""
    return address.is_unspecified or address.is_multicast or address.is_reserved


def _shortest(address: str) -> str:
    """Return an IP address in the form in which it is compared, and anything else unchanged."""
    return str(_parsed(address) or address)


def _candidates(entry: Entry, used: Sequence[str], resolved: Names) -> _Candidates:
    several = (resolved.get(name, ()) for name in entry.addresses)
    names = [a for found in several for a in ((found,) if isinstance(found, str) else found)]
    names.sort(key=lambda a: (found := _parsed(a)) is not None and found.is_link_local)  # link-local as a last resort
    usable = (
        tuple(dict.fromkeys(a for a in some if is_outside(a) or (is_ipv4(a) and is_loopback(a))))
        for some in (entry.addresses, (*used, *names))
    )
    return _Candidates(*usable)


def choose_addresses(
    entries: Sequence[Entry],
    local: int,
    used: Mapping[int, Sequence[str]],
    resolved: Names,
    has: Callable[[str], bool],
) -> dict[int, NodeAddress]:
    """Return each node's address, keyed by node number.

    Args:
        entries: the nodelist, without duplicate numbers.
        local: this node's number.
        used: the addresses that corosync itself uses, by node number.
        resolved: the addresses of host names.
        has: tests whether this machine has an address.
    """
    known = {e.number: _candidates(e, used.get(e.number, ()), resolved) for e in entries}
    elsewhere = {number for number, it in known.items() if not it.all or not all(map(is_loopback, it.all))}
    found: dict[int, NodeAddress] = {}
    for entry in entries:
        here = known[entry.number]
        if here.all and elsewhere <= {entry.number}:
            found[entry.number] = NodeAddress(here.all[0])  # all others are on this machine, or there are none
        elif entry.number == local:
            found[entry.number] = _local_address(entry, here, used.get(local, ()), has)
        else:
            found[entry.number] = NodeAddress(next(filter(is_outside, here.all), next(iter(entry.addresses), "")))
    return _flag_duplicates(found)


def over_ipv6(
    entries: Sequence[Entry], found: Mapping[int, NodeAddress], used: Mapping[int, Sequence[str]], resolved: Names
) -> dict[int, NodeAddress]:
    """Return `found`, with an IPv6 address for each node that has no IPv4 address."""
    any_ipv4 = any(is_outside(place.address) for place in found.values())
    chosen = dict(found)
    for entry in entries:
        place = found[entry.number]
        # A loopback address may come from this machine's /etc/hosts alone, so the rest of the cluster decides.
        if is_ipv4(place.address) and (any_ipv4 or not is_loopback(place.address)):
            continue
        if unknown := [name for name in entry.addresses if is_host_name(name) and name not in resolved]:
            # It may yet turn out to have an IPv4 address.
            chosen[entry.number] = place if is_ipv4(place.address) else NodeAddress(unknown[0])
        elif address := next(filter(_is_routable_ipv6, (*entry.addresses, *used.get(entry.number, ()))), ""):
            chosen[entry.number] = NodeAddress(_shortest(address))
    return chosen


def _is_routable_ipv6(address: str) -> bool:
    found = _parsed(address)
    return isinstance(found, IPv6Address) and not (found.is_link_local or found.is_loopback)


def for_dlm(
    entries: Sequence[Entry], found: Mapping[int, NodeAddress], local: int, has: Callable[[str], bool]
) -> dict[int, NodeAddress]:
    """Return `found`, with its dlm_addr for each node that has one."""
    chosen = {**found, **{e.number: NodeAddress(_shortest(e.dlm_address)) for e in entries if e.dlm_address}}
    own = chosen.get(local)
    if own and not own.why and _parsed(own.address) and not has(own.address):
        do = "put one of its own addresses into corosync.conf, or bring up the interface"
        chosen[local] = NodeAddress(own.address, f"no interface of this node has {own.address}", do)
    return _flag_duplicates(chosen, lambda address: _parsed(address) is not None)


def _local_address(entry: Entry, known: _Candidates, used: Sequence[str], has: Callable[[str], bool]) -> NodeAddress:
    """Choose the local node's address. The kernel listens on it, so this machine must have it."""
    written, asked = (list(filter(is_outside, some)) for some in (known.written, known.asked))
    address = next(iter((*written, *filter(has, asked), *asked)), "")
    file = "corosync.conf" if written or not entry.host else _HOSTS
    if not address and known.all:
        address = known.all[0]
        why = f"{address} is a loopback address" + (f", and {_HOSTS} assigns it to {entry.host}" if entry.host else "")
        return NodeAddress(address, why, f"put the node's address on the cluster network into {file}")
    if not address:
        return NodeAddress(next(iter(entry.addresses), ""))
    if not has(address):
        do = f"put one of its own addresses into {file}, or bring up the interface"
        return NodeAddress(address, f"no interface of this node has {address}", do)
    if used and all(map(is_loopback, used)):
        why = f"corosync itself uses {used[0]} for it, a loopback address, so it cannot reach any other node"
        return NodeAddress(
            address, why, f"remove {entry.host} from the line {used[0]} in {_HOSTS}, and restart corosync"
        )
    return NodeAddress(address)


def _flag_duplicates(found: dict[int, NodeAddress], usable: Callable[[str], bool] = is_ipv4) -> dict[int, NodeAddress]:
    """Flag each node whose address duplicates another's, since the kernel's tree accepts only one of them."""
    at: dict[str, int] = {}
    for number, place in sorted(found.items()):
        first = at.setdefault(place.address, number)
        if first != number and not place.why and usable(place.address):
            why = f"the node with nodeid {first} also has the address {place.address}"
            do = f"give each its own address in corosync.conf, or in {_HOSTS} of all nodes"
            found[number] = NodeAddress(place.address, why, do)
    return found
