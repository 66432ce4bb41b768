"""The table of mount groups that every daemon replicates."""

from dataclasses import dataclass
from enum import StrEnum

from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.identity import Life, Ring


@dataclass(frozen=True, slots=True, order=True)
class StartName:
    """The name of a START: the ring of its change, and a count within the ring. Newer ones compare greater."""

    ring: Ring
    count: int

    def following(self, ring: Ring) -> "StartName":
        """The name of the next START, made in this ring."""
        return StartName(ring, self.count + 1 if self.ring == ring else 1)

    def __str__(self) -> str:
        return f"{self.ring}#{self.count}"


NO_START = StartName(Ring(0, 0), 0)
"""Before the first START."""


class Phase(StrEnum):
    """Where a group stands in its present change."""

    RUN = "run"  # nothing goes on
    LOCK = "lock"  # each member obtains the joiner's lock, the joiner those of all
    STOP = "stop"  # each member stops, for a join or for a leaver's links
    START = "start"  # each member starts with the new set of members
    RECOVER = "recover"  # lives were lost, or daemons away in the midst of a change: START waits for its conditions


@frozen
class Group:
    """One mount group, as every daemon has it.

    Attributes:
        members: lives that have the filesystem, sorted.
        lost: lives that were members and are gone without a leave; unknown lives of nodes never seen, too.
        away: members whose daemon is away while their node is not.
        phase: where the present change stands.
        joiner: who is being let in. From the moment all have stopped for it, it is in `members` too.
        answers: who has answered in this phase.
        queue: who waits to join, first come first.
        gone: links to a leaver still stand; a STOP and START of their own remove them.
        start: name of the START that is due or was the last.
        made: the newest START that somebody is known to have made.
        unstopped: in RECOVER, members that ran when it began, and have not said since that they have stopped.
    """

    members: tuple[Life, ...] = ()
    lost: tuple[Life, ...] = ()
    away: tuple[Life, ...] = ()
    phase: Phase = Phase.RUN
    joiner: Life | None = None
    answers: tuple[Life, ...] = ()
    queue: tuple[Life, ...] = ()
    gone: bool = False
    start: StartName = NO_START
    made: StartName = NO_START
    unstopped: tuple[Life, ...] = ()

    @property
    def idle(self) -> bool:
        """Whether the group can be forgotten."""
        return not (self.members or self.lost or self.queue or self.joiner)


@frozen
class GroupTable:
    """All groups, and what is known of nodes that are not here. A function of the channel's order alone.

    Attributes:
        groups: by UUID; groups that can be forgotten are left out.
        fenced: lives known to be dead, as long as some group, or `unseen`, still asks.
        unseen: unknown lives of configured nodes that may have been members of a group we do not know of.
        newest: the newest START made in any group, also in those forgotten since.
        named: the newest name given to a START; names are never given twice.
        begun: lives whose fence is under way, and the daemon that began it, or NOBODY. Such a life does not go on.
    """

    groups: FrozenMap[str, Group] = EMPTY
    fenced: tuple[Life, ...] = ()
    unseen: tuple[Life, ...] = ()
    newest: StartName = NO_START
    named: StartName = NO_START
    begun: "FrozenMap[Life, ViewMember]" = EMPTY


@dataclass(frozen=True, slots=True, order=True)
class ViewMember:
    """A member of a view: node number and pid, as the engine names it."""

    node: int
    pid: int


NOBODY = ViewMember(0, 0)
"""Who has begun a fence and is gone with it."""
