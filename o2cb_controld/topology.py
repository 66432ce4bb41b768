"""What should stand, what stands, and the next step from one to the other, number by number.

Pure: no state is kept here. The queue of changes is this difference, taken anew after each event, so it cannot be lost.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from typing import TypeAlias

from libo2cb.engine.port import ConfiguredNode
from libo2cb.errors import O2cbError
from libo2cb.kernel.limits import ANYWHERE, Remedies, check_identity
from libo2cb.kernel.port import StandingNode
from protocol.frozen import EMPTY, FrozenMap, frozen, replace
from protocol.identity import Life, NodeIdentity

ORPHANS = 0
"""The slot of directories that have no number yet and whose name nobody wants. No lock is ever granted for 0."""


@frozen
class Nothing:
    """What is wanted stands, or nothing is wanted and nothing stands."""


@frozen
class Remove:
    """This directory is in the way.

    Attributes:
        name: the directory.
        again: the identity that takes its place, None when the node is to go.
    """

    name: str
    again: NodeIdentity | None


@frozen
class Make:
    """Nothing of this number stands, and nothing is in its way."""

    identity: NodeIdentity


@frozen
class Held:
    """Another directory holds the name, or the address and port: it has to go first.

    Attributes:
        identity: what waits.
        by: the other directory.
        what: what it holds: "name n3", "10.0.0.3:7777".
    """

    identity: NodeIdentity
    by: str
    what: str


Need: TypeAlias = Nothing | Remove | Make | Held
NOTHING = Nothing()


@frozen
class Unfit:
    """A configured node that o2cb cannot hold, why, and what to do."""

    number: int
    name: str
    why: str
    do: str


@frozen
class Lives:
    """Which entries belong to the present boot of their node, for a driver whose entries serve one boot only.

    Attributes:
        made: numbers whose entry this run has made, or is making, since the node's last arrival.
        forgets: unanswered FORGETs by connection, life and lockspace: whether the entry was removed since.
    """

    made: frozenset[int] = frozenset()
    forgets: FrozenMap[tuple[int, Life, str], bool] = EMPTY

    def to_forget(self) -> frozenset[int]:
        """Numbers whose entry has to go before a lockspace may start."""
        return frozenset(life.node for (_, life, _), gone in self.forgets.items() if not gone)


def identity_of(node: ConfiguredNode, port: int) -> NodeIdentity:
    """The identity that a configured node should have in the tree."""
    return NodeIdentity(node.number, node.address, port, node.name)


def _refusal(identity: NodeIdentity, remedies: Remedies) -> O2cbError | None:
    try:
        check_identity(identity, remedies)
    except O2cbError as e:
        return e
    return None


@lru_cache(maxsize=256)  # each step asks it of the local node
def why_unfit(identity: NodeIdentity, remedies: Remedies = ANYWHERE) -> str | None:
    """Why o2cb cannot hold this node, and what to do, in a sentence; None if it can."""
    refusal = _refusal(identity, remedies)
    return None if refusal is None else refusal.sentence()


def unfit(nodes: Iterable[ConfiguredNode], port: int, remedies: Remedies = ANYWHERE) -> tuple[Unfit, ...]:
    """The configured nodes that o2cb cannot hold. One of them never keeps another out."""
    refused = ((n, _refusal(identity_of(n, port), remedies)) for n in nodes)
    return tuple(Unfit(n.number, n.name, f"{e.head()}: {e.why}", e.do) for n, e in refused if e is not None)


def wanted_nodes(
    port: int, configured: Iterable[ConfiguredNode], numbers: Iterable[int], local: int
) -> tuple[NodeIdentity, ...]:
    """The entries that the kernel should have, sorted by number.

    Args:
        port: the cluster's port.
        configured: the nodelist.
        numbers: the nodes that the driver wants.
        local: this node's number; it is always wanted.
    """
    here = {*numbers, local}
    identities = (identity_of(n, port) for n in configured if n.number in here)
    return tuple(sorted(i for i in identities if why_unfit(i) is None))


class Difference:
    """Wanted against standing.

    Args:
        wanted: identities that should stand, no two with one number.
        standing: the directories of our cluster.
        local: this node's number.
        lives: of the entries, with the driver dlm.
    """

    def __init__(
        self,
        wanted: Iterable[NodeIdentity],
        standing: Iterable[StandingNode],
        local: int | None,
        lives: Lives | None = None,
    ) -> None:
        self.wanted: Mapping[int, NodeIdentity] = {w.number: w for w in wanted}
        self.standing = tuple(standing)
        self.local = local
        self._by_number = {s.number: s for s in self.standing if s.number}
        self._by_name = {s.name: s for s in self.standing}
        self._by_endpoint = {(s.address, s.port): s for s in self.standing if s.port}
        names = {w.name for w in self.wanted.values()}
        self._orphans = sorted(s.name for s in self.standing if not s.number and s.name not in names)
        remote = self._by_number.keys() - {local}
        self.to_forget = lives.to_forget() & remote if lives is not None else frozenset[int]()
        """Numbers whose directory has to go, whatever is wanted, before a lockspace starts."""
        self.old = self.to_forget | (remote - lives.made) if lives is not None else frozenset[int]()
        """Numbers whose directory has to go, whatever is wanted."""
        self._needs: dict[int, Need] = {}
        self._differing: tuple[int, ...] | None = None

    def numbers(self) -> list[int]:
        """Every number that has something to say, ascending; ORPHANS first."""
        return sorted({*self.wanted, *self._by_number, *((ORPHANS,) if self._orphans else ())})

    def holder(self, number: int) -> StandingNode | None:
        """The directory that stands with this number."""
        return self._by_number.get(number)

    def right(self, identity: NodeIdentity) -> bool:
        """Whether this identity stands, complete, as itself, and its directory has its name."""
        return self.stands(identity) and self._by_number[identity.number].name == identity.name

    def stands(self, identity: NodeIdentity) -> bool:
        """Whether the kernel has this node, whatever the directory is called.

        Only people read that name. A is called db1 in the configuration from now on, or by this version of the daemon.
        It has filesystems mounted, and so the directory n1 cannot go: A may be linked there in others all the same.
        """
        s = self._by_number.get(identity.number)
        is_local = identity.number == self.local
        return s is not None and s.complete and s.identity.key == identity.key and s.local == is_local

    def differing(self) -> tuple[int, ...]:
        """The numbers that need something, ascending; ORPHANS first."""
        if self._differing is None:
            self._differing = tuple(n for n in self.numbers() if not isinstance(self.need(n), Nothing))
        return self._differing

    def renamed(self) -> tuple[int, ...]:
        """The numbers that need nothing but another name, for which nobody waits."""
        return tuple(n for n in self._standing() if n not in self.old)

    def renewed(self) -> tuple[int, ...]:
        """The numbers that need nothing but to be made anew, for which nobody waits."""
        return tuple(n for n in self._standing() if n in self.old and n not in self.to_forget)

    def _standing(self) -> Iterator[int]:
        return (n for n in self.differing() if (w := self.wanted.get(n)) is not None and self.stands(w))

    def need(self, number: int) -> Need:
        """The next step of this number."""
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
            is_right = w is not None and self.right(w) and number not in self.old
            return NOTHING if is_right else Remove(s.name, w)
        if w is None:
            return NOTHING
        # A was killed between mkdir and the number: its directory has our name and no number, and nobody else's lock
        # could speak for it.
        if (s := self._by_name.get(w.name)) is not None:
            return Held(w, s.name, f"the name {w.name}") if s.number else Remove(s.name, w)
        if (s := self._by_endpoint.get((w.address, w.port))) is not None:
            return Held(w, s.name, f"the address {w.address}:{w.port}")
        return Make(w)

    def _named(self, wanted: NodeIdentity) -> NodeIdentity:
        """By its address for as long as another node's directory has its name.

        A was called b, and B was called a. Neither directory may be free to go, and nobody's mount waits for a name.
        """
        holders = (self._by_name.get(name) for name in (wanted.name, wanted.address))
        is_free = [holder is None or holder.number in (0, wanted.number) for holder in holders]
        return replace(wanted, name=wanted.address) if is_free == [False, True] else wanted


_latest: dict[int | None, tuple[tuple[NodeIdentity, ...], tuple[StandingNode, ...], Lives | None, Difference]] = {}


def difference(
    wanted: tuple[NodeIdentity, ...], standing: tuple[StandingNode, ...], local: int | None, lives: Lives | None = None
) -> Difference:
    """Wanted against standing. Of the same values as before it is the same object.

    A step asks half a dozen times, and a death takes as many steps, in which most of 254 nodes stay what they are.
    """
    known = _latest.get(local)
    if known is None or known[0] is not wanted or known[1] is not standing or known[2] is not lives:
        known = _latest[local] = (wanted, standing, lives, Difference(wanted, standing, local, lives))
    return known[3]
