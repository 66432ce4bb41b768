"""The invariants as predicates on one state. Each function returns who or what violates its invariant.

All checks share them: the checkers of a recorded history, which rebuild the cluster from its facts
(cluster_state.py), and the simulation, transcripts and search, which have the machines themselves
(tests/cluster/invariants.py). Each caller tracks in its own way what led to the state, and which nodes are exempt.
"""

from collections.abc import Callable, Container, Iterable, Iterator, Mapping
from typing import Protocol, TypeVar

from protocol.identity import Life


class ObservedEntry(Protocol):
    """A node directory in a kernel."""

    @property
    def number(self) -> int: ...
    @property
    def complete(self) -> bool: ...
    @property
    def local(self) -> bool: ...


class ObservedNode(Protocol):
    """A node as an outside observer sees it, not as its daemons believe it to be."""

    @property
    def number(self) -> int:
        """Its number."""

    @property
    def life(self) -> Life | None:
        """Its current boot; None while it is off."""

    @property
    def in_use(self) -> bool:
        """Whether a filesystem is mounted here, or a region exists."""

    def writes(self, fs: str) -> bool:
        """Whether it has the filesystem of this UUID mounted."""

    def linked(self, fs: str) -> Mapping[int, str]:
        """The node numbers that it links for this filesystem, each with its address."""


SomeNode = TypeVar("SomeNode", bound=ObservedNode)


def unfit(node: ObservedNode, it: ObservedEntry | None) -> str:
    """Invariant 2: what is wrong with a directory that this node links; empty if nothing is."""
    if it is None:
        return "has no entry"
    if not it.complete:
        return "has an incomplete entry"
    return "is the local node but not marked local" if it.number == node.number and not it.local else ""


def runs_on(node: ObservedNode, members: Container[Life], *, same: bool, newer: bool) -> bool:
    """Invariant 6: whether a member has not stopped for the START that a node performs.

    The member runs under a START with these members: the same START, a newer one or an older one.

    C joins and withdraws; A has stopped for that and started without C. C, which reads all this later, performs the
    START with itself: nobody waits for it, and it takes it down again.
    """
    return not same and not (newer and node.life not in members)


def owing(nodes: Iterable[SomeNode], members: Container[Life], made: Callable[[SomeNode], bool]) -> Iterator[SomeNode]:
    """Invariant 7: the members of a FINISH that have not performed its START."""
    return (x for x in nodes if x.life is not None and x.life in members and not made(x))


def recovered_by(by: Iterable[Life], nodes: Iterable[ObservedNode]) -> Life | None:
    """Invariant 9: a node that has recovered a boot and still runs. That boot must not be a member beside it."""
    living = {x.life for x in nodes}
    return next((x for x in by if x in living), None)


def one_sided(node: SomeNode, fs: str, peers: Iterable[SomeNode]) -> Iterator[tuple[SomeNode, SomeNode]]:
    """Invariants 4 and 10: the pairs of which one does not link the other, although both write or are about to."""
    mine = node.linked(fs)
    for peer in peers:
        if peer.number not in mine:
            yield node, peer
        if peer is not node and node.number not in peer.linked(fs):
            yield peer, node


def left_out(
    nodes: Iterable[SomeNode], starter: SomeNode, fs: str, members: Container[Life], excused: Container[Life]
) -> Iterator[SomeNode]:
    """Invariant 11: the nodes that keep the filesystem mounted but are not members of a START.

    A node that an operator has declared off is exempt: a false acknowledgement is the operator's fault.
    """
    for other in nodes:
        life = other.life
        if other is starter or life is None or life in members or life in excused:
            continue
        if other.writes(fs):
            yield other
