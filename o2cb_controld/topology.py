"""Compares the wanted node entries with the existing ones, and finds the next operation for each node.

There is no stored queue of changes that could be lost: the queue is this difference, recomputed after each event.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import TypeAlias

from libo2cb.engine.port import ConfiguredNode
from libo2cb.errors import O2cbError
from libo2cb.kernel.limits import DEFAULT_REMEDIES, O2CB_LIMITS, NodeLimits, Remedies, check_identity
from libo2cb.kernel.o2cb.port import NodeEntry
from protocol.frozen import EMPTY, FrozenMap, frozen, replace
from protocol.identity import Life, NodeIdentity, endpoint

ORPHANS = 0
"""Slot for directories that have no number yet and an unwanted name. No lock is ever granted for 0."""


@frozen
class Nothing:
    """No change is needed: the wanted entry exists, or none is wanted and none exists."""


@frozen
class Remove:
    """This directory must be removed.

    Attributes:
        again: the identity that replaces it; None if there is no replacement.
    """

    name: str
    again: NodeIdentity | None


@frozen
class Make:
    """The entry must be created, and nothing conflicts with it."""

    identity: NodeIdentity


@frozen
class Conflict:
    """Another directory has the name, or the address and port, and must be removed first.

    Attributes:
        identity: the entry that is waiting.
        by: the other directory.
        what: the conflicting value: "the name n3", "the address 10.0.0.3:7777".
    """

    identity: NodeIdentity
    by: str
    what: str


Need: TypeAlias = Nothing | Remove | Make | Conflict
NOTHING = Nothing()


@frozen
class InvalidNode:
    """A configured node that the kernel cannot hold, with the reason and the remedy."""

    number: int
    name: str
    why: str
    do: str


@frozen
class EntryBoots:
    """Which entries belong to the present boot of their node, for a driver whose entries serve one boot only.

    Attributes:
        made: nodes whose entry this run has created, or is creating, since the node last joined.
        forgets: unanswered FORGETs by connection, boot and lockspace; True if the entry has been removed since.
        used: nodes whose lock has been asked for since the last time that no lock was held.
    """

    made: frozenset[int] = frozenset()
    forgets: FrozenMap[tuple[int, Life, str], bool] = EMPTY
    used: frozenset[int] = frozenset()

    def to_forget(self) -> frozenset[int]:
        """Return the nodes whose entry must be removed before a lockspace may start."""
        return frozenset(life.node for (_, life, _), gone in self.forgets.items() if not gone)


def identity_of(node: ConfiguredNode, port: int) -> NodeIdentity:
    """Return the identity that a configured node's entry should have."""
    return NodeIdentity(node.number, node.address, port, node.name)


def _refusal(identity: NodeIdentity, remedies: Remedies, limits: NodeLimits) -> O2cbError | None:
    try:
        check_identity(identity, remedies, limits)
    except O2cbError as e:
        return e
    return None


@lru_cache(maxsize=256)  # called for the local node on every step
def why_invalid(
    identity: NodeIdentity, remedies: Remedies = DEFAULT_REMEDIES, limits: NodeLimits = O2CB_LIMITS
) -> str | None:
    """Return why the kernel cannot hold this node, with the remedy; None if it can."""
    refusal = _refusal(identity, remedies, limits)
    return None if refusal is None else refusal.sentence()


def invalid_nodes(
    nodes: Iterable[ConfiguredNode], port: int, remedies: Remedies = DEFAULT_REMEDIES, limits: NodeLimits = O2CB_LIMITS
) -> tuple[InvalidNode, ...]:
    """Return the configured nodes that the kernel cannot hold. They do not affect the valid ones."""
    refused = ((n, _refusal(identity_of(n, port), remedies, limits)) for n in nodes)
    return tuple(InvalidNode(n.number, n.name, f"{e.head()}: {e.why}", e.do) for n, e in refused if e is not None)


def wanted_nodes(
    port: int,
    configured: Iterable[ConfiguredNode],
    numbers: Iterable[int],
    local: int,
    limits: NodeLimits = O2CB_LIMITS,
) -> tuple[NodeIdentity, ...]:
    """Return the entries that the kernel should have, sorted by number.

    Args:
        configured: the nodelist.
        numbers: the nodes that the driver wants.
        local: this node's number; it is always wanted.
        limits: the driver's.
    """
    here = {*numbers, local}
    identities = (identity_of(n, port) for n in configured if n.number in here)
    return tuple(sorted(i for i in identities if why_invalid(i, DEFAULT_REMEDIES, limits) is None))


class Difference:
    """The difference between wanted and existing entries.

    Args:
        wanted: the identities that should exist, with unique numbers.
        entries: the existing directories of our cluster.
        local: this node's number.
        entry_boots: which entries belong to their node's current boot (dlm driver).
    """

    def __init__(
        self,
        wanted: Iterable[NodeIdentity],
        entries: Iterable[NodeEntry],
        local: int | None,
        entry_boots: EntryBoots | None = None,
    ) -> None:
        self.wanted: Mapping[int, NodeIdentity] = {w.number: w for w in wanted}
        self.entries = tuple(entries)
        self.local = local
        self._by_number = {s.number: s for s in self.entries if s.number}
        self._by_name = {s.name: s for s in self.entries}
        self._by_endpoint = {(s.address, s.port): s for s in self.entries if s.port}
        names = {w.name for w in self.wanted.values()}
        self._orphans = sorted(s.name for s in self.entries if not s.number and s.name not in names)
        remote = self._by_number.keys() - {local}
        self.to_forget = entry_boots.to_forget() & remote if entry_boots is not None else frozenset[int]()
        """Nodes whose directory must be removed before a lockspace starts, even if it is wanted."""
        self.stale = self.to_forget | (remote - entry_boots.made) if entry_boots is not None else frozenset[int]()
        """Nodes whose directory must be removed, even if it is wanted."""
        self._needs: dict[int, Need] = {}
        self._differing: tuple[int, ...] | None = None

    def numbers(self) -> list[int]:
        """Return every wanted or existing node number, ascending; ORPHANS first."""
        return sorted({*self.wanted, *self._by_number, *((ORPHANS,) if self._orphans else ())})

    def entry(self, number: int) -> NodeEntry | None:
        """Return the existing directory with this number."""
        return self._by_number.get(number)

    def is_correct(self, identity: NodeIdentity) -> bool:
        """Whether this identity has a complete, matching entry whose directory also has the right name."""
        return self.exists(identity) and self._by_number[identity.number].name == identity.name

    def exists(self, identity: NodeIdentity) -> bool:
        """Whether the kernel has this node, whatever the directory is called.

        The directory name is cosmetic. Suppose a new configuration, or a new version of the daemon, calls A db1. A has
        filesystems mounted, so its directory n1 cannot be removed, yet A may still be linked into other filesystems.
        """
        s = self._by_number.get(identity.number)
        is_local = identity.number == self.local
        return s is not None and s.complete and s.identity.key == identity.key and s.local == is_local

    def differing(self) -> tuple[int, ...]:
        """Return the nodes that need a change, ascending; ORPHANS first."""
        if self._differing is None:
            self._differing = tuple(n for n in self.numbers() if not isinstance(self.need(n), Nothing))
        return self._differing

    def renamed(self) -> tuple[int, ...]:
        """Return the nodes whose entry only needs renaming. Nothing waits for that."""
        return tuple(n for n in self._existing() if n not in self.stale)

    def renewed(self) -> tuple[int, ...]:
        """Return the nodes whose entry only needs recreating, with nothing waiting for that."""
        return tuple(n for n in self._existing() if n in self.stale and n not in self.to_forget)

    def _existing(self) -> Iterator[int]:
        return (n for n in self.differing() if (w := self.wanted.get(n)) is not None and self.exists(w))

    def need(self, number: int) -> Need:
        """Return the next operation on this node's entry."""
        need = self._needs.get(number)
        if need is None:
            need = self._needs[number] = self._find(number)
        return need

    def _find(self, number: int) -> Need:
        if number == ORPHANS:
            return Remove(self._orphans[0], None) if self._orphans else NOTHING
        w = self.wanted.get(number)
        if w is not None:
            w = self._named(w)
        if (s := self._by_number.get(number)) is not None:
            is_right = w is not None and self.is_correct(w) and number not in self.stale
            return NOTHING if is_right else Remove(s.name, w)
        if w is None:
            return NOTHING
        # A's daemon was killed between mkdir and writing the number. The directory has this node's name and no
        # number, so no other node's lock covers it.
        if (s := self._by_name.get(w.name)) is not None:
            return Conflict(w, s.name, f"the name {w.name}") if s.number else Remove(s.name, w)
        if (s := self._by_endpoint.get((w.address, w.port))) is not None:
            return Conflict(w, s.name, f"the address {endpoint(w.address, w.port)}")
        return Make(w)

    def _named(self, wanted: NodeIdentity) -> NodeIdentity:
        """Name the entry by its address while another node's directory has its name.

        A was called b, and B was called a. Both directories may be in use, and a mount must not wait for a name.
        """
        holders = (self._by_name.get(name) for name in (wanted.name, wanted.address))
        is_free = [holder is None or holder.number in (0, wanted.number) for holder in holders]
        return replace(wanted, name=wanted.address) if is_free == [False, True] else wanted


_latest: dict[int | None, tuple[tuple[NodeIdentity, ...], tuple[NodeEntry, ...], EntryBoots | None, Difference]] = {}


def difference(
    wanted: tuple[NodeIdentity, ...],
    entries: tuple[NodeEntry, ...],
    local: int | None,
    entry_boots: EntryBoots | None = None,
) -> Difference:
    """Return the Difference, cached while the arguments are the same objects.

    A step calls this half a dozen times, and a node failure takes as many steps, while most of up to 254 entries do not
    change.
    """
    known = _latest.get(local)
    if known is None or known[0] is not wanted or known[1] is not entries or known[2] is not entry_boots:
        known = _latest[local] = (wanted, entries, entry_boots, Difference(wanted, entries, local, entry_boots))
    return known[3]
