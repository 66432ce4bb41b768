"""Combines the two callbacks of corosync's quorum service into one Members event. It does no I/O.

For each new ring the service first sends the *nodelist*: the ring, its members, and the nodes that joined and left
since the previous ring. It then sends whether that ring has *quorum*. No event is emitted in between, because the new
ring's quorum is unknown. The quorum callback also comes alone: when the current ring's quorum changes, and as a
duplicate whenever votes are recounted.

A ring can be superseded: A sees B leave (nodelist), and before that ring's quorum is known, B is back in another ring
(nodelist, quorum). A must still learn that B left, or it would mistake B's new boot for the old one. So joins and
leaves accumulate until an event is emitted.
"""

from dataclasses import dataclass, field

from libo2cb.engine.corosync.callbacks import NodeList, Quorate
from libo2cb.engine.port import Members


@dataclass(slots=True)
class QuorumTracker:
    """The quorum callbacks received since the connection was made.

    Attributes:
        told: the last event emitted.
        ring: the latest nodelist callback.
        quorum: the latest quorum callback.
        gone: the members of `told` that have left at least once since.
    """

    told: Members | None = None
    ring: NodeList | None = None
    quorum: Quorate | None = None
    gone: set[int] = field(default_factory=set)

    def handle(self, said: NodeList | Quorate) -> Members | None:
        """Process one callback, and return the resulting event, if any."""
        match said:
            case NodeList():
                before = set() if self.told is None else set(self.told.members)
                # A previous member that joins must have left first, even if only one of the two lists shows it.
                self.gone |= before & ({*said.left, *said.joined} | (before - set(said.members)))
                self.ring = said
            case Quorate():
                self.quorum = said
        return self._due()

    def _due(self) -> Members | None:
        ring, quorum = self.ring, self.quorum
        if ring is None or quorum is None or ring.ring != quorum.ring or not ring.members:
            return None
        before = set() if self.told is None else set(self.told.members)
        members = set(ring.members)
        event = Members(
            ring=ring.ring,
            quorate=quorum.quorate,
            members=tuple(sorted(members)),
            joined=tuple(sorted(members - (before - self.gone))),
            left=tuple(sorted(self.gone)),
        )
        self.gone = set()
        if self.told is not None and event == self._same(self.told):
            return None
        self.told = event
        return event

    @staticmethod
    def _same(told: Members) -> Members:
        """Return the event that would follow `told` if nothing had changed."""
        return Members(told.ring, told.quorate, told.members, (), ())
