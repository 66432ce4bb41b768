"""Value types of the corosync model: the state of each node's engine, and the queued events."""

from enum import StrEnum
from typing import NamedTuple

from libo2cb.engine.port import ChannelEvent, ChannelMember, ConfiguredNode, MembershipEvent
from protocol.frozen import frozen
from protocol.identity import Ring

Event = MembershipEvent | ChannelEvent


class ModelError(ValueError):
    """The operation is invalid in this state. Nothing was changed."""


class Stream(StrEnum):
    """The two streams of a listener."""

    MEMBERSHIP = "membership"
    CHANNEL = "channel"


class Activity(StrEnum):
    """State of an engine. A STOPPING one has reported its processes as gone from CPG, but is still a member."""

    DOWN = "down"
    UP = "up"
    HUNG = "hung"
    STOPPING = "stopping"


class ShutdownVerdict(StrEnum):
    """Outcome of a shutdown request."""

    OPEN = "open"
    ALLOWED = "allowed"
    VETOED = "vetoed"


class Key(NamedTuple):
    """Identifies an event queue."""

    node: int
    listener: str
    stream: Stream


@frozen
class Question:
    """A request to shut down an engine, which its listeners may veto.

    Attributes:
        number: identifies the request in answers.
        silent: the listeners that have not answered.
        vetoes: (listener, reason) for each refusal.
    """

    number: int
    silent: frozenset[str]
    vetoes: tuple[tuple[str, str], ...] = ()

    @property
    def verdict(self) -> ShutdownVerdict:
        """The outcome so far: one veto refuses the shutdown, and allowing it takes every listener."""
        if self.vetoes:
            return ShutdownVerdict.VETOED
        return ShutdownVerdict.OPEN if self.silent else ShutdownVerdict.ALLOWED


@frozen
class Engine:
    """The simulated corosync of one node.

    Attributes:
        state: whether it is down, up, hung or stopping.
        side: its network partition; engines with equal numbers reach each other.
        ring: its current ring, or the one it was in when it hung; None before the first.
        members: that ring's members, ascending.
        quorate: whether that ring has quorum.
        sequence: the highest ring sequence number it has seen; survives a restart.
        whole: it has seen all configured nodes at once since it started (for two_node).
        spoken: number of messages sent in this ring.
        heard: position of the last of them that was delivered to a local process.
        configuration: the nodelist that it last loaded.
        question: the open shutdown request.
        asked: number of the last shutdown request.
    """

    state: Activity = Activity.DOWN
    side: int = 0
    ring: Ring | None = None
    members: tuple[int, ...] = ()
    quorate: bool = False
    sequence: int = 0
    whole: bool = False
    spoken: int = 0
    heard: int = 0
    configuration: tuple[ConfiguredNode, ...] = ()
    question: Question | None = None
    asked: int = 0

    def off(self) -> "Engine":
        """Return this engine as down, with only the state that survives a restart."""
        return Engine(side=self.side, sequence=self.sequence, asked=self.asked)


@frozen
class QueuedEvent:
    """A queued event. A message also has the ring it was sent in and its position in that ring's order, from 1."""

    event: Event
    ring: Ring | None = None
    place: int = 0


@frozen
class Port:
    """One stream of one listener.

    Attributes:
        attached: connected to the engine; otherwise waiting for an engine that is down or hung.
        queue: the undelivered events.
        view: the CPG membership that was last queued for it.
        outbox: messages that it sent while the engine was hung.
        ring_first: it receives the ring event before its own join.
    """

    pid: int
    attached: bool = False
    queue: tuple[QueuedEvent, ...] = ()
    view: tuple[ChannelMember, ...] = ()
    outbox: tuple[bytes, ...] = ()
    ring_first: bool = False
