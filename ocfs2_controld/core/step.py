"""One step of the controller: a working copy of the state, and the actions and messages that result."""

from libo2cb.daemon import machine
from ocfs2_controld.core.actions import Action
from ocfs2_controld.core.cluster import Fence, FencePhase
from ocfs2_controld.core.events import Peer
from ocfs2_controld.core.filesystem import IDLE, Local, Session
from ocfs2_controld.core.state import State
from protocol.group import Message, Refuse
from protocol.identity import Life

_NO_SESSION, _NO_FENCE = Session(Peer(0, 0, 0.0, "", trusted=False)), Fence(FencePhase.WAITING)


class Step(machine.Step[State, Action]):
    """A step of ocfs2_controld.

    Attributes:
        messages: messages to multicast.
        refusals: joins that a member has refused in this step.
        dirty: the filesystems whose mount groups have to be looked at again before the step ends (group/phases.py).
        needs_changed: the set of needed node-entry locks may have changed.
        read_until: this step has shown that all CPG events up to that time have been read (group/backlog.py).
        urgent: the lockspaces that start before the others, once they have been looked for (drivers/dlm/stagger.py).
    """

    def __init__(self, state: State, now: float) -> None:
        super().__init__(state, now)
        self.messages: list[Message] = []
        self.refusals: list[Refuse] = []
        self.dirty: set[str] = set()
        self.needs_changed = False
        self.read_until: float | None = None
        self.urgent: list[str] | None = None

    def local(self, fs: str) -> Local:
        """Return this node's record of a filesystem for changing, and have its group looked at before the step ends."""
        self.dirty.add(fs)
        return self.local_unmarked(fs)

    def local_unmarked(self, fs: str) -> Local:
        """Return this node's record of a filesystem for a change that gives its mount group nothing new to do."""
        self.state.locals, local = self.owned(self.state.locals, fs, IDLE)
        return local

    def session(self, connection: int) -> Session | None:
        """Return a writable client session; None if the connection is closed."""
        if connection not in self.state.sessions:
            return None
        self.state.sessions, session = self.owned(self.state.sessions, connection, _NO_SESSION)
        return session

    def fence(self, life: Life) -> Fence:
        """Return this node's record of a boot's fence for changing. If there is none, create one that is WAITING."""
        self.state.fences, fence = self.owned(self.state.fences, life, _NO_FENCE)
        return fence

    def send(self, message: Message) -> bool:
        """Multicast a message. Return False, and send nothing, if an equal one is still on its way."""
        state = self.state
        if message in state.in_flight:
            return False
        if not state.in_flight:
            state.in_flight_since = self.now
        state.in_flight |= {message}
        self.messages.append(message)
        return True

    def count(self, name: str) -> None:
        """Increment a status counter."""
        counts = self.state.counts
        self.state.counts = counts.put(name, counts.get(name, 0) + 1)
