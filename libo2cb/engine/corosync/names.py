"""Chooses each node's name. It does no I/O.

The name is `name:` in its nodelist entry, else the first host name in ring0_addr and so on, else its address. If two
nodes would get the same name, both are named by their addresses.

The name comes from the nodelist alone, so it is the same on every machine. If a node called itself by its own host
name, two nodes could each read fencing.survivor as naming the other, or itself.

A host name is never invented, because fencing acts on it:

    A has nodeid 3 and the host name node22; the machine with the host name node3 is healthy. If A were named node3
    after its nodeid, the fence command would power off node3 when A fails, and A would keep writing.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from libo2cb.engine.corosync.addresses import Entry, NodeAddress, is_host_name


def name_nodes(
    entries: Sequence[Entry], local: int, host: str, found: Mapping[int, NodeAddress]
) -> tuple[dict[int, str], tuple[str, ...]]:
    """Return unique node names by number, and warnings about them.

    Args:
        entries: the nodelist, without duplicate numbers.
        local: this node's number.
        found: the nodes' addresses, by number.
    """
    wished = {e.number: e.name or e.host for e in entries}
    addresses = {e.number: _address(e, found[e.number]) for e in entries}
    wished = {number: name or addresses[number] for number, name in wished.items()}
    twice = _duplicates(wished)
    names = {number: addresses[number] if name.casefold() in twice else name for number, name in wished.items()}
    still = _duplicates(names)
    names = {number: f"nodeid {number}" if name.casefold() in still else name for number, name in names.items()}
    notes = [note for e in entries for note in _notes(e, names[e.number], local, host)]
    for folded, count in sorted(twice.items()):
        name = next(name for name in wished.values() if name.casefold() == folded)
        notes.append(
            f"{count} nodes are called {name}: give each its own name; until then their addresses are used as names"
        )
    return names, tuple(notes)


def _address(entry: Entry, place: NodeAddress) -> str:
    """Return a node's fallback name: its address, or "nodeid N" if it has none."""
    known = (a for a in (place.address, *entry.addresses) if a and not is_host_name(a))
    return next(known, f"nodeid {entry.number}")


def _duplicates(names: Mapping[int, str]) -> dict[str, int]:
    """Return the duplicate names with their counts. Case is ignored, as it is by host names and power switches."""
    return {name: count for name, count in Counter(n.casefold() for n in names.values()).items() if count > 1}


def _notes(entry: Entry, name: str, local: int, host: str) -> Iterator[str]:
    write = "set name: in its node section on all nodes"
    own = entry.number == local and bool(host)
    if entry.name:
        if own and not _matches_host(entry.name, host):
            yield (
                f"this node is called {entry.name} in corosync.conf, but its host name is {host}: tools that use the"
                " host name will not find it; make the two equal"
            )
    elif not entry.host:
        yield (
            f"node {entry.number} has no name in corosync.conf and is called {name} after its address, also in other"
            f" programs: {write}"
        )
    elif own and not _matches_host(entry.host, host):
        yield f"node {entry.number} has no name in corosync.conf and is called {name}, not {host}: {write}"


def _matches_host(name: str, host: str) -> bool:
    """Return whether a node name matches a host name, in full or up to the first dot of one of them."""
    name, host = name.casefold(), host.casefold()
    return name == host or name == host.split(".", 1)[0] or name.split(".", 1)[0] == host
