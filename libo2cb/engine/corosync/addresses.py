"""At which IPv4 address a node stands, so that the kernels of the others reach it there. Pure.

What is known of a node, in the order in which it is taken:

1. *written*: the IPv4 addresses in its entry of the nodelist, by link. All nodes read the same.
2. *used*: those that corosync itself uses for it. It asked the resolver once, at its start, and meets the others there.
3. *resolved*: those that its host names have now; corosync may speak IPv6, of which the kernel's tree holds nothing.

A loopback address is passed over, unless all nodes are on one machine:

    Debian's installer writes A's own name at 127.0.1.1 into A's /etc/hosts. B knows A at 10.0.0.1, and corosync speaks
    IPv6. Were A to stand at 127.0.1.1 in its own kernel, that would listen there, and B's mount would wait in vain.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Final, TypeAlias

from protocol.frozen import frozen

Names: TypeAlias = Mapping[str, str | Sequence[str]]
"""IPv4 addresses of host names: one of each, or several."""
_HOSTS: Final = "/etc/hosts"


@frozen
class Entry:
    """A node of the nodelist.

    Attributes:
        position: in the list. It says nothing else.
        number: its nodeid; 0 without one.
        name: its name; empty without one.
        addresses: ring0_addr and so on, in this order.
    """

    position: int
    number: int
    name: str
    addresses: tuple[str, ...]

    @property
    def host(self) -> str:
        """The first host name among its addresses; empty without one."""
        return next((a for a in self.addresses if is_host_name(a)), "")


@frozen
class Whereabouts:
    """Where a node stands.

    Attributes:
        address: an IPv4 address; or, where there is none, what the nodelist says instead.
        why: why other nodes do not reach it there; empty when nothing is known against it.
        do: what to do about that.
    """

    address: str
    why: str = ""
    do: str = ""


@frozen
class _Known:
    """The IPv4 addresses that a node may have: those in the nodelist, and those that were asked for."""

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
    """Whether this is an IPv4 address."""
    return isinstance(_parsed(address), IPv4Address)


def is_host_name(address: str) -> bool:
    """Whether this is something to ask a resolver for: no address of either kind."""
    return bool(address) and ":" not in address and _parsed(address) is None


def is_loopback(address: str) -> bool:
    """Whether this is an address at which a machine reaches itself only."""
    found = _parsed(address)
    return found is not None and found.is_loopback


def is_outside(address: str) -> bool:
    """Whether this is an IPv4 address at which another machine can be."""
    found = _parsed(address)
    return isinstance(found, IPv4Address) and not found.is_loopback and not _is_nobodys(found)


def _is_nobodys(address: IPv4Address) -> bool:
    """0.0.0.0, a group's, 255.255.255.255 and its like."""
    return address.is_unspecified or address.is_multicast or address.is_reserved


def _known(entry: Entry, used: Sequence[str], resolved: Names) -> _Known:
    several = (resolved.get(name, ()) for name in entry.addresses)
    names = [a for found in several for a in ((found,) if isinstance(found, str) else found)]
    names.sort(key=lambda a: (found := _parsed(a)) is not None and found.is_link_local)  # where nothing else is left
    usable = (
        tuple(dict.fromkeys(a for a in some if is_outside(a) or (is_ipv4(a) and is_loopback(a))))
        for some in (entry.addresses, (*used, *names))
    )
    return _Known(*usable)


def places(
    entries: Sequence[Entry],
    local: int,
    used: Mapping[int, Sequence[str]],
    resolved: Names,
    has: Callable[[str], bool],
) -> dict[int, Whereabouts]:
    """Where the nodes stand, by number.

    Args:
        entries: the nodelist, each number once.
        local: this node's number.
        used: by number, the addresses that corosync itself uses.
        resolved: what host names stand for.
        has: whether this machine has an address.
    """
    known = {e.number: _known(e, used.get(e.number, ()), resolved) for e in entries}
    elsewhere = {number for number, it in known.items() if not it.all or not all(map(is_loopback, it.all))}
    found: dict[int, Whereabouts] = {}
    for entry in entries:
        here = known[entry.number]
        if here.all and elsewhere <= {entry.number}:
            found[entry.number] = Whereabouts(here.all[0])  # all others are on this machine, or there are none
        elif entry.number == local:
            found[entry.number] = _own(entry, here, used.get(local, ()), has)
        else:
            found[entry.number] = Whereabouts(next(filter(is_outside, here.all), next(iter(entry.addresses), "")))
    return _apart(found)


def _own(entry: Entry, known: _Known, used: Sequence[str], has: Callable[[str], bool]) -> Whereabouts:
    """Where this node itself stands: its kernel listens there, so this machine has to have the address."""
    written, asked = (list(filter(is_outside, some)) for some in (known.written, known.asked))
    address = next(iter((*written, *filter(has, asked), *asked)), "")
    file = "corosync.conf" if written or not entry.host else _HOSTS
    if not address and known.all:
        address = known.all[0]
        why = f"{address} is a loopback address" + (f", and {_HOSTS} has it for {entry.host}" if entry.host else "")
        return Whereabouts(address, why, f"write the node's address in the cluster's network in {file}")
    if not address:
        return Whereabouts(next(iter(entry.addresses), ""))
    if not has(address):
        do = f"write an address that it has in {file}, or bring up the interface"
        return Whereabouts(address, f"no interface of this node has {address}", do)
    if used and all(map(is_loopback, used)):
        why = f"corosync itself uses {used[0]} for it, a loopback address, and meets no other node"
        return Whereabouts(
            address, why, f"take {entry.host} out of the line {used[0]} in {_HOSTS}, and restart corosync"
        )
    return Whereabouts(address)


def _apart(found: dict[int, Whereabouts]) -> dict[int, Whereabouts]:
    """With a word on each node that is where another is: the kernel's tree takes one of them."""
    at: dict[str, int] = {}
    for number, place in sorted(found.items()):
        first = at.setdefault(place.address, number)
        if first != number and not place.why and is_ipv4(place.address):
            why = f"the node with nodeid {first} is at {place.address} as well"
            do = f"give each its own address in corosync.conf, or in {_HOSTS} of all nodes"
            found[number] = Whereabouts(place.address, why, do)
    return found
