"""What this node knows of the cluster: membership, the CPG view, node-entry locks, fences and evictions."""

from dataclasses import dataclass, field
from enum import Enum, auto
from typing import TypeAlias

from libo2cb.engine.port import ConfiguredNode
from libo2cb.engine.votes import ONE_EACH, Votes
from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.group import Statement, ViewMember
from protocol.identity import Life, NodeIdentity, Ring

LockKey: TypeAlias = tuple[int, str, int]
"""Number, address and port: what a lock is granted for."""


@frozen
class Engine:
    """What the membership port has told.

    Attributes:
        up: it answers.
        why: why not.
        cluster: the cluster's name.
        local: this node's number.
        nodes: the configured nodes.
        former: nodes that have left the configuration, by number, as they stood in it last.
        two_node: quorum is granted to either of two nodes alone: only a fence decides a cut.
        notes: what an operator should know of the configuration.
        ring: the ring that the rest is said of; None before the first word.
        quorate: whether that ring has quorum.
        members: who is in it.
        left_at: node to the ring in which it last left a part of the cluster that had quorum.
        appeared: node to when it last joined.
        gone_at: node to when it last left, as long as it is gone.
        quorate_since: when quorum was last gained; None without quorum.
        votes: how it counts them.
        detection: the seconds that it may need to remove a failed node; 0 if that is not known.
        do: what an operator does while it is not up, where that is another thing than to start it.
    """

    up: bool = False
    why: str = "the engine has not answered yet"
    cluster: str = ""
    local: int = 0
    nodes: tuple[ConfiguredNode, ...] = ()
    former: FrozenMap[int, ConfiguredNode] = EMPTY
    two_node: bool = False
    notes: tuple[str, ...] = ()
    ring: Ring | None = None
    quorate: bool = False
    members: frozenset[int] = frozenset()
    left_at: FrozenMap[int, Ring] = EMPTY
    appeared: FrozenMap[int, float] = EMPTY
    gone_at: FrozenMap[int, float] = EMPTY
    quorate_since: float | None = None
    votes: Votes = ONE_EACH
    detection: float = 0.0
    do: str = ""

    def node(self, number: int) -> ConfiguredNode | None:
        """The configured node of this number."""
        return next((n for n in self.nodes if n.number == number), None)

    def known(self, number: int) -> ConfiguredNode | None:
        """The node of this number, as it is or as it was last configured.

        B is dead. Before it is fenced it gets another address, for which it leaves the configuration for a moment; or
        it leaves for good. Its fence goes by the name that the power switch knows.
        """
        return self.node(number) or self.former.get(number)

    def name(self, number: int) -> str:
        """A node's name for people."""
        node = self.known(number)
        return f"nodeid {number}" if node is None else node.name  # not "node 3": a machine may be called node3


@frozen
class Present:
    """A member of the present change, by its own statement.

    Attributes:
        member: its daemon on the channel.
        life: its node's.
        identity: as the others lock and link it.
        incarnation: this run of its daemon.
        program: its program's version, for people; empty where it does not say.
        started: when its daemon started, in seconds since the epoch; 0 if it does not say. Only shown.
    """

    member: ViewMember
    life: Life
    identity: NodeIdentity
    incarnation: str
    program: str = ""
    started: int = 0


@frozen
class Channel:
    """The channel's view, and the collection or change that it is in.

    Attributes:
        ring: the channel's ring; None while it is unknown (after a NODEDOWN, until the next totem callback).
        members: the channel's members.
        expelled: those of them that were expelled from this view.
        ignoring: those of the expelled that pass over it if they have a table: nobody who has one has said it.
        statements: those of this view so far.
        early: those that came while the ring was unknown, by sender.
        told: our own was said for this view.
        change: the name of the complete change; None while we collect.
        refused: members whose handshake blocks do not fit: the change cannot be completed with them.
        doubt: we were in a ring without which the others could have had a quorum.
        minority: this ring has no majority, and none of its changes is complete yet.
        count: statements said so far; makes nonces.
        since: when this collection began.
        why: why the engine admits this daemon to no channel; empty while it does.
    """

    ring: Ring | None = None
    members: tuple[ViewMember, ...] = ()
    expelled: frozenset[ViewMember] = frozenset()
    ignoring: frozenset[ViewMember] = frozenset()
    statements: FrozenMap[ViewMember, Statement] = EMPTY
    early: FrozenMap[ViewMember, Statement] = EMPTY
    told: bool = False
    change: str | None = None
    refused: FrozenMap[int, str] = EMPTY
    doubt: bool = False
    minority: bool = False
    count: int = 0
    since: float = 0.0
    why: str = field(default="", compare=False)


@frozen
class Locks:
    """Our side of the ordering protocol.

    Attributes:
        connected: with o2cb_controld.
        why: why not.
        held: locks whose descriptor we keep.
        asked: request id to what it asks for.
        queued: why o2cb_controld cannot grant yet.
        refused: errno and sentence of what it never will.
        following: the next request id. Ids are not used again, so that an old answer is never taken for a new one.
        waiting: number to why o2cb_controld has a change queued behind us.
    """

    connected: bool = False
    why: str = "o2cb_controld has not answered yet"
    held: frozenset[LockKey] = frozenset()
    asked: FrozenMap[int, NodeIdentity] = EMPTY
    queued: FrozenMap[LockKey, str] = EMPTY
    refused: FrozenMap[LockKey, tuple[int, str]] = EMPTY
    following: int = 1
    waiting: FrozenMap[int, str] = EMPTY


class FencePhase(Enum):
    """Where the fencing of a node stands, on the node that acts."""

    WAITING = auto()  # not begun: a delay, or an operator
    ANNOUNCED = auto()  # said to all that it begins; the device acts when this node has heard that itself
    RUNNING = auto()  # the device acts
    FAILED = auto()  # it could not; tried again later
    DONE = auto()  # verified; to be said until it is heard


@dataclass(slots=True, unsafe_hash=True)
class Fence:
    """The fencing of one lost life.

    Attributes:
        phase: where it stands.
        attempts: how often the device was asked.
        text: what it last said, or the proof.
        due: when it is tried (again).
        since: when it was first needed.
        requested: an operator has asked for the present attempt.
        connection: the operator's client, until it is answered.
    """

    phase: FencePhase
    attempts: int = 0
    text: str = ""
    due: float = 0.0
    since: float = 0.0
    requested: bool = False
    connection: int | None = None


@frozen
class Eviction:
    """A node that has to go, and that the engine is to evict unless it goes by itself.

    Attributes:
        due: when the engine is asked, or asked again.
        why: for people.
        daemon: it is enough that its daemon leaves the channel; else the node has to leave the engine.
    """

    due: float
    why: str
    daemon: bool


@frozen
class Comeback:
    """A daemon that has joined the CPG group again: since when it had been away, and when it first sent a statement."""

    away_since: float
    stated_at: float | None = None
