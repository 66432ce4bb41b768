"""The table of mount groups that every daemon replicates."""

from dataclasses import dataclass
from enum import StrEnum

from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.identity import Life, Ring


@dataclass(frozen=True, slots=True, order=True)
class StartName:
    """Identifies a START: the ring of its change, and a counter within that ring. Newer ones compare greater."""

    ring: Ring
    count: int

    def following(self, ring: Ring) -> "StartName":
        """Return the name of the next START in this ring."""
        return StartName(ring, self.count + 1 if self.ring == ring else 1)

    def __str__(self) -> str:
        return f"{self.ring}#{self.count}"


NO_START = StartName(Ring(0, 0), 0)
"""Before the first START."""


class Phase(StrEnum):
    """The phase of a group's current membership change."""

    RUN = "run"  # no change is in progress
    LOCK = "lock"  # each member takes the joiner's node-entry lock, and the joiner takes every member's
    STOP = "stop"  # each member stops, for a join or to remove a leaver's member entries
    START = "start"  # each member starts with the new set of members
    RECOVER = "recover"  # nodes failed, or daemons stopped responding during a change; START waits for its conditions


@frozen
class Group:
    """The replicated state of one mount group.

    Attributes:
        members: the boots that use the filesystem, sorted.
        lost: members that are gone without a Leave, and the unknown boots of nodes that were never seen.
        away: members whose daemon is not responding while the node is still in the cluster.
        phase: the phase of the current change.
        joiner: the boot that is joining. Once all members have stopped for it, it is also in `members`.
        answers: the boots that have responded in this phase.
        queue: the boots waiting to join, in order of arrival.
        gone: a leaver's member entries still exist. A separate STOP and START removes them.
        start: the pending START, or else the last one.
        made: the newest START that any member is known to have performed.
        unstopped: in RECOVER, members that were running when it began and have not yet reported Stopped.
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
        """Whether the group can be removed from the table."""
        return not (self.members or self.lost or self.queue or self.joiner)

    def lists(self, life: Life) -> bool:
        """Whether this boot is a member, is joining, or waits to join."""
        return life in self.members or life == self.joiner or life in self.queue


@dataclass(frozen=True, slots=True, order=True)
class ViewMember:
    """A member of a view: node number and pid, as CPG reports them."""

    node: int
    pid: int


NOBODY = ViewMember(0, 0)
"""Stands in for a daemon that began a fence and has since gone."""


@frozen
class GroupTable:
    """All groups, and what is known about absent nodes. It depends only on the ordered CPG messages.

    Attributes:
        groups: by UUID. Idle groups are omitted.
        fenced: boots known to have ended, kept while a group or `unseen` still refers to them.
        unseen: unknown boots of configured nodes that may have been members of a group that we do not know about.
            Also lost boots whose groups were forgotten when all daemons restarted.
        newest: the newest START performed in any group, including groups that have since been removed.
        named: the newest name assigned to a START. Names are never reused.
        begun: boots whose fence is in progress, each with the daemon that began it, or NOBODY. Such a boot must not
            continue.
    """

    groups: FrozenMap[str, Group] = EMPTY
    fenced: tuple[Life, ...] = ()
    unseen: tuple[Life, ...] = ()
    newest: StartName = NO_START
    named: StartName = NO_START
    begun: FrozenMap[Life, ViewMember] = EMPTY
