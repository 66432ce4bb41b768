"""Builds the list of configured nodes from corosync's cmap keys. It does no I/O.

corosync stores its nodelist as `nodelist.node.POSITION.{nodeid,name,ring0_addr,ring1_addr,...}`. The position has no
meaning: it shifts when an earlier node is removed. Keys that corosync does not know, such as our dlm_addr, are kept.

names.py chooses each node's name, and addresses.py its address.
"""

import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final

from libo2cb.engine.corosync import votes
from libo2cb.engine.corosync.addresses import (
    Entry,
    Names,
    choose_addresses,
    for_dlm,
    is_host_name,
    is_ipv4,
    is_outside,
    over_ipv6,
)
from libo2cb.engine.corosync.callbacks import Value
from libo2cb.engine.corosync.names import name_nodes
from libo2cb.engine.port import ConfiguredNode
from libo2cb.engine.votes import DEFAULT_VOTES, Votes
from protocol.frozen import frozen

_TIMEOUTS: Final = ("runtime.config.totem.token", "runtime.config.totem.consensus")
"""The effective values in milliseconds; the token timeout grows with the number of nodes."""
_DEVICE_SYNC_TIMEOUT: Final = 30_000
"""The default of quorum.device.sync_timeout: how long a new ring may wait for the quorum device's vote."""
PREFIXES: Final = ("nodelist.", "totem.cluster_name", votes.PREFIX, "runtime.votequorum.two_node", *_TIMEOUTS)
"""The cmap prefixes that are read."""
TRACKED: Final = ("config.", "nodelist.", "runtime.votequorum.two_node")
"""The cmap prefixes that change on a reload."""
MAX_RING_MEMBERS: Final = 128
"""The largest ring that libcpg supports (CPG_MEMBERS_MAX)."""
TWO: Final = 2
TWO_NODE_LEFT: Final = (
    "two_node is set although there are more than two nodes, so a node that is cut off keeps quorum",
    "delete two_node from corosync.conf on all nodes; then on one: corosync-cfgtool -R",
)
"""The cause and the remedy."""
_KEY: Final = re.compile(r"nodelist\.node\.(\d+)\.(nodeid|name|dlm_addr|ring(\d+)_addr)")


@frozen
class Configuration:
    """The cluster configuration according to cmap.

    Attributes:
        cluster: the cluster name; empty if it has none.
        nodes: the configured nodes, sorted by number.
        two_node: either of two nodes has quorum alone.
        notes: warnings for the operator, one sentence each.
        unresolved: host names or addresses that gave no usable address, and are worth retrying.
        renumbered: see EngineUp.
        redundant: there is more than one link.
        detection: see EngineUp.
    """

    cluster: str
    nodes: tuple[ConfiguredNode, ...]
    two_node: bool
    notes: tuple[str, ...]
    unresolved: frozenset[str] = frozenset()
    votes: Votes = DEFAULT_VOTES
    renumbered: int = 0
    redundant: bool = False
    detection: float = 0.0

    @property
    def event_fields(self) -> tuple[tuple[ConfiguredNode, ...], bool, tuple[str, ...], Votes, int, float]:
        """The fields that EngineUp and Configured share, in their order."""
        return self.nodes, self.two_node, self.notes, self.votes, self.renumbered, self.detection


def host_names(keys: Mapping[str, Value], used: Mapping[int, Sequence[str]] | None = None) -> frozenset[str]:
    """Return the host names to resolve: those of nodes without a usable IPv4 address in the nodelist.

    Args:
        keys: keys and values of cmap.
        used: the addresses that corosync itself uses, by node number. A node with a usable one is skipped.
    """
    known = used or {}
    entries = (e for e in _by_host_name(keys) if not any(map(is_outside, known.get(e.number, ()))))
    return frozenset(a for e in entries for a in e.addresses if is_host_name(a))


def by_host_name(keys: Mapping[str, Value]) -> tuple[int, ...]:
    """Return the numbers of the nodes that have a host name but no usable IPv4 address in the nodelist."""
    return tuple(e.number for e in _by_host_name(keys) if e.host and e.number > 0)


def _by_host_name(keys: Mapping[str, Value]) -> Iterator[Entry]:
    return (e for e in _entries(keys) if not any(map(is_outside, e.addresses)))


def read(
    keys: Mapping[str, Value],
    local: int,
    host: str,
    resolved: Names,
    *,
    used: Mapping[int, Sequence[str]] | None = None,
    has: Callable[[str], bool] = lambda _: True,
    dlm: bool = False,
) -> Configuration:
    """Build the configuration from cmap keys.

    Args:
        keys: keys and values of cmap.
        local: this node's number.
        resolved: the addresses of host names.
        used: the addresses that corosync itself uses, by node number.
        has: tests whether this machine has an address.
        dlm: choose the addresses for the DLM.
    """
    entries: dict[int, Entry] = {}
    notes = [
        f"two entries of the nodelist have nodeid {entry.number}, {_title(other)} and {_title(entry)}: the second is "
        "ignored; give each its own nodeid"
        for entry in _entries(keys)
        if (other := entries.setdefault(entry.number, entry)) is not entry
    ]
    unresolved: set[str] = set()
    listed = tuple(entries.values())
    on_ring = choose_addresses(listed, local, used or {}, resolved, has)
    # Fencing goes by names, so they come from the same addresses with every driver, and with or without dlm_addr.
    names, more = name_nodes(listed, local, host, on_ring)
    if dlm:
        on_ring = over_ipv6(listed, on_ring, used or {}, resolved)
    found = for_dlm(listed, on_ring, local, has) if dlm else on_ring
    notes.extend(more)
    nodes: dict[int, ConfiguredNode] = {}
    for number, entry in entries.items():
        place = found[number]
        ring_address = "" if place.address == on_ring[number].address else on_ring[number].address
        node = nodes[number] = ConfiguredNode(number, names[number], place.address, place.why, place.do, ring_address)
        settled = is_ipv4(node.address) or (dlm and (entry.dlm_address or ":" in node.address))
        unknown = [] if settled else [a for a in entry.addresses if is_host_name(a)]
        unresolved.update(unknown or ((entry.host or place.address,) if place.why else ()))
        notes.extend(_address_notes(entry, node, unknown, dlm=dlm))
    configured = tuple(nodes[number] for number in sorted(nodes))
    cluster = keys.get("totem.cluster_name", "")
    if not cluster:
        notes.append("corosync.conf has no cluster_name: set one of 1 to 16 bytes in its totem section on all nodes")
    renumbered = votes.renumbered(keys, local)
    notes.extend(_common_notes(configured, renumbered or local))
    flag = keys.get("runtime.votequorum.two_node", keys.get("quorum.two_node", 0))
    if flag == 1 and len(configured) > TWO:
        notes.append(": ".join(TWO_NODE_LEFT))
    return Configuration(
        cluster=cluster if isinstance(cluster, str) else "",
        nodes=configured,
        two_node=flag == 1 and len(configured) in (0, TWO),
        notes=tuple(notes),
        unresolved=frozenset(unresolved),
        votes=votes.votes(keys),
        renumbered=renumbered,
        redundant=any(len(entry.addresses) > 1 for entry in entries.values()),
        detection=_detection(keys),
    )


def _detection(keys: Mapping[str, Value]) -> float:
    waits = [keys.get(key, 0) for key in _TIMEOUTS]
    if f"{votes.PREFIX}device.model" in keys:
        waits.append(keys.get(f"{votes.PREFIX}device.sync_timeout", _DEVICE_SYNC_TIMEOUT))
    return sum(int(each) for each in waits if str(each).isdecimal()) / 1000


def can_join_cpg(keys: Mapping[str, Value], local: int) -> bool:
    """Return whether a process on this node can safely join a CPG group.

    For each new ring, libcpg copies all of the ring's nodes, in the group or not, into an array of SEATS entries. One
    node more would overwrite other memory of our process. So no process joins if more nodes are configured than fit.
    """
    entries = _entries(keys)
    return len(entries) + all(e.number != local for e in entries) <= MAX_RING_MEMBERS


def _entries(keys: Mapping[str, Value]) -> list[Entry]:
    """Return the nodelist's entries by position. One without a usable nodeid gets the invalid number 0."""
    found: dict[int, dict[str, Value]] = {}
    for key, value in keys.items():
        if (match := _KEY.fullmatch(key)) is not None:
            found.setdefault(int(match[1]), {})[match[2]] = value
    entries = []
    for position, values in sorted(found.items()):
        number, name = values.get("nodeid", 0), values.get("name", "")
        rings = sorted((int(key[4:-5]), value) for key, value in values.items() if key.startswith("ring"))
        entries.append(
            Entry(
                position,
                number if isinstance(number, int) else 0,
                name if isinstance(name, str) else "",
                tuple(value for _, value in rings if isinstance(value, str)),
                str(values.get("dlm_addr", "")),
            )
        )
    return entries


def _title(entry: Entry) -> str:
    """Return an entry's name, or else its first address, for messages."""
    return entry.name or next(iter(entry.addresses), "one without an address")


def _address_notes(entry: Entry, node: ConfiguredNode, unknown: list[str], *, dlm: bool) -> Iterator[str]:
    if entry.dlm_address and dlm:
        return
    if entry.dlm_address:
        yield f'node {node.name}: dlm_addr is ignored, because kernel.driver is not "dlm"'
    first = entry.addresses[0] if entry.addresses else "nothing"
    if is_ipv4(node.address) and node.address != first and not is_host_name(first):
        yield f"node {node.name}: ring0_addr is {first}, so OCFS2 uses its other link, {node.address}"
    if unknown:
        yield (
            f"node {node.name}: no {'' if dlm else 'IPv4 '}address was found for {' or '.join(unknown)}; write "
            "addresses in corosync.conf, or the names in /etc/hosts of all nodes"
        )


def _common_notes(nodes: tuple[ConfiguredNode, ...], local: int) -> list[str]:
    notes = []
    if not nodes:
        notes.append(
            "corosync.conf has no nodelist: no node can be added; add one, with the name and ring0_addr of each node"
        )
    elif local not in {n.number for n in nodes}:
        notes.append(
            f"this node, number {local}, is not in the nodelist of its own corosync: the others will drop it, or"
            " already have"
        )
    return notes
