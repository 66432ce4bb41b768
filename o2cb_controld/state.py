"""The state of the mind: small, equal when the future is equal; and a step that changes it.

A step works on a copy of the state (libo2cb.daemon.machine). The State itself, the slots of numbers and the lock
requests are changed there field by field. All other values are frozen, and put in place whole.

An exhaustive search takes this state as a key, so what cannot change what is done later (moments, pauses, counters,
what was said last) stands in fields that take no part in comparison. A search that gives math.inf as the time of every
event finds each Tick due.
"""

from dataclasses import dataclass, field
from enum import Enum

from libo2cb.daemon import machine
from libo2cb.drivers import traits
from libo2cb.engine.kinds import remedies_for
from libo2cb.engine.port import ConfiguredNode
from libo2cb.engine.votes import ONE_EACH, Votes
from libo2cb.events import Event, log
from libo2cb.kernel.limits import Remedies
from libo2cb.kernel.port import StandingNode
from libo2cb.status.setup import PLAIN, Setup
from o2cb_controld.actions import Action
from o2cb_controld.topology import Difference, Lives, Need, difference
from protocol.frozen import EMPTY, FrozenMap, frozen, replace
from protocol.identity import NodeIdentity, Ring


class Node(Enum):
    """Where one number stands. Numbers in ABSENT and RIGHT have no slot."""

    ABSENT = "nothing wanted, nothing stands"
    RIGHT = "stands complete as wanted"
    BARRED = "differs; not to be touched yet"
    LOCKING = "exclusive lock asked for"
    LOOKING = "exclusive lock held, links being listed"
    REMOVING = "exclusive lock held, rmdir under way"
    MAKING = "exclusive lock held, mkdir under way"
    PINNED = "differs; a lock or a link holds it"
    REFUSED = "differs; the kernel said no"


AT_REST = (Node.ABSENT, Node.RIGHT)
IN_FLIGHT = (Node.LOCKING, Node.LOOKING, Node.REMOVING, Node.MAKING)
"""An answer is due, and the lock is or may be held exclusively."""
KEPT_BACK = (Node.PINNED, Node.REFUSED)
"""Something was found in the way, and is looked for again after a pause."""


class Pin(Enum):
    """What kept a change back when it was last looked at."""

    LOCK = "lock"
    LINK = "link"
    BEAT = "disk heartbeat"
    BLIND = "a disk heartbeat that cannot be seen"
    MONITOR = "it is this node, and lockspaces can be made"
    KERNEL = "kernel"


@frozen
class Cause:
    """Why a change is queued.

    Attributes:
        pin: what holds it.
        regions: for LINK, BEAT and BLIND, which regions.
        errno: for KERNEL, its answer.
    """

    pin: Pin
    regions: tuple[str, ...] = ()
    errno: int = 0


@dataclass(slots=True, unsafe_hash=True)
class Slot:
    """What is known of a number whose change is queued or under way.

    Attributes:
        phase: where it stands.
        directory: the one whose links were asked for.
        cause: the obstacle last found; kept while it is looked for again.
        pause: seconds until the next look after a refusal.
        look_at: when to look again.
        told: the reason last told in WAITING, or logged.
    """

    phase: Node
    directory: str = ""
    cause: Cause | None = None
    pause: float = field(default=0.0, compare=False)
    look_at: float = field(default=0.0, compare=False)
    told: str = field(default="", compare=False)

    @property
    def in_flight(self) -> bool:
        """Whether an answer is due."""
        return self.phase in IN_FLIGHT

    @property
    def kept_back(self) -> bool:
        """Whether something was found in the way; it is looked for again at `look_at`."""
        return self.phase in KEPT_BACK


class LockState(Enum):
    """Where one LOCK request stands. Requests in GONE are not kept."""

    ASKED = "nothing answered yet"
    QUEUED = "QUEUED was answered"
    GRANTED = "LOCKED was handed to the shell"
    GONE = "answered for good, or taken back"


@dataclass(slots=True, unsafe_hash=True)
class Request:
    """A LOCK that is not finished.

    Attributes:
        connection: who asked.
        request: its id there.
        identity: the identity asked for.
        phase: where it stands.
        reason: the reason last told.
        errno: why the last grant could not be sent, until it is tried again; 0 for none.
        again_at: when to try to send again.
        ring: the membership has to be as new as this, and is not yet (LOCKIN).
        looked: the node's links are looked for, or were, since it was asked (with the driver dlm).
    """

    connection: int
    request: int
    identity: NodeIdentity
    phase: LockState = LockState.ASKED
    reason: str = field(default="", compare=False)
    errno: int = 0
    again_at: float = field(default=0.0, compare=False)
    ring: Ring | None = None
    looked: bool = False


class Requests(FrozenMap[tuple[int, int], Request]):
    """Requests by connection and id. Their order counts: they are answered in the order of asking."""

    __slots__ = ()

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Requests) and super().__eq__(other) and list(self) == list(other)

    __hash__ = FrozenMap.__hash__


@frozen
class Engine:
    """What the engine has said.

    Attributes:
        up: it answers.
        cluster: the cluster of its last EngineUp; "" before the first.
        local: this node's number; 0 before the first EngineUp.
        configured: its configuration.
        members: the members; None from EngineUp until the first membership.
        quorate: shown in status, decides nothing here.
        ring: of the members. A LOCKIN waits for one as new as its own.
        reason: why it is not up.
        notes: what an operator should know of its configuration.
        renumbered: this node's number in the configuration, where the running engine has another one; else 0.
        votes: how it counts them.
        do: what an operator does while it is not up, where that is another thing than to start it.
    """

    up: bool = False
    cluster: str = ""
    local: int = 0
    configured: tuple[ConfiguredNode, ...] = ()
    members: tuple[int, ...] | None = None
    quorate: bool = False
    ring: Ring | None = None
    reason: str = field(default="it has not answered since this daemon started", compare=False)
    notes: tuple[str, ...] = field(default=(), compare=False)
    renumbered: int = 0
    votes: Votes = field(default=ONE_EACH, compare=False)
    do: str = field(default="", compare=False)


class Tree(Enum):
    """Our cluster directory."""

    UNREAD = "not read yet"
    READING = "being read for the first time"
    MAKING = "being made"
    STANDS = "adopted or made"
    GONE = "removed at our end"


class Ending(Enum):
    """Whether this daemon ends."""

    RUNNING = "no"
    CLAIMING = "asked to; service lock asked for"
    INSPECTING = "service lock held; looking for whom needs us"
    PROMISED = "the engine was told that it may stop; service lock held until it does"
    EMPTYING = "the nodes go, the local one last"
    CLOSING = "the cluster goes"
    ENDED = "Exit was said"


@frozen
class ExitRequest:
    """Who asks this daemon to end: a signal by name, or the engine's question."""

    signal: str = ""
    question: int | None = None


@frozen
class WaitMemory:
    """Memory of something that waits, for law 17.

    Attributes:
        since: since when.
        reason: why, at present.
        changed: since when that is the reason.
        named: the sentence last logged; "" for none.
    """

    since: float
    reason: str
    changed: float
    named: str = ""


@frozen
class Totals:
    """Counted for status."""

    refused_signals: tuple[tuple[str, int], ...] = ()
    last_refusal: str = ""
    violations: int = 0
    surprises: int = 0


@dataclass(slots=True, unsafe_hash=True)
class State:
    """All that o2cb_controld knows.

    Attributes:
        driver: kernel.driver of the configuration.
        port: the cluster's port.
        expected: the only cluster that the configuration allows; "" for any.
        patience: seconds after which what waits is named.
        fencing: fencing.kind of the configuration; "" where that is not ours (the classic driver).
        setup: what is typed on this node; its engine is "" for one that no advice has to fit.
        engine: what the engine has said.
        tree: our cluster directory.
        standing: its nodes, by name.
        wanted: what should stand by the last membership, by number; kept while the engine is away.
        readdressed: live members whose address a reload changed, until they die or the change is made.
        slots: changes queued or under way, by number. A number without one is at rest.
        requests: unfinished LOCKs, by connection and id, in the order of asking.
        peers: connections that have spoken the ordering protocol.
        ending: whether we end.
        wishes: who asked for it and is not answered.
        lives: what the driver remembers of the entries; None if an entry serves every boot of its node.
        errno: why the cluster cannot be made, read or removed, while it is tried again.
        because: the same in a sentence, where more is known than the errno.
        retrying: whether that is under way at this moment.
        ready: law 16, as last said.
        unready: why not, as last said.
        granted: grants that were sent, by connection and number, until UNLOCKED or the connection's end: for status.
        retry_at: when to try again what concerns the cluster directory.
        give_up_at: when ending is given up.
        waits: memory of what waits, by what it is: "removal of n3".
        alarm: the last WakeAt.
        totals: counters.
    """

    driver: str
    port: int
    expected: str = ""
    patience: float = 5.0
    fencing: str = ""
    setup: Setup = PLAIN
    engine: Engine = field(default=Engine())
    tree: Tree = Tree.UNREAD
    standing: tuple[StandingNode, ...] = ()
    wanted: tuple[NodeIdentity, ...] = ()
    readdressed: frozenset[int] = frozenset()
    slots: FrozenMap[int, Slot] = EMPTY
    requests: FrozenMap[tuple[int, int], Request] = field(default_factory=Requests)
    peers: frozenset[int] = frozenset()
    ending: Ending = Ending.RUNNING
    wishes: tuple[ExitRequest, ...] = ()
    lives: Lives | None = None
    errno: int = 0
    because: str = field(default="", compare=False)
    retrying: bool = False
    ready: bool = False
    unready: str = field(default="", compare=False)
    granted: frozenset[tuple[int, int]] = field(default=frozenset(), compare=False)
    retry_at: float = field(default=0.0, compare=False)
    give_up_at: float = field(default=0.0, compare=False)
    waits: FrozenMap[str, WaitMemory] = field(default=EMPTY, compare=False)
    alarm: float | None = field(default=None, compare=False)
    totals: Totals = field(default=Totals(), compare=False)

    @property
    def acting(self) -> bool:
        """Whether nodes may be changed: by a membership that is known, or because we end."""
        if self.tree is not Tree.STANDS:
            return False
        return self.ending is Ending.EMPTYING or (self.engine.up and self.engine.members is not None)

    @property
    def leaving(self) -> bool:
        """Whether the nodes go, or are gone: nobody needs this daemon any more."""
        return self.ending in (Ending.EMPTYING, Ending.CLOSING, Ending.ENDED)

    @property
    def remedies(self) -> Remedies:
        """What an operator does about a value that cannot be used."""
        return remedies_for(self.setup.engine, self.setup.driver)

    def target(self) -> tuple[NodeIdentity, ...]:
        """What should stand now: while we end nothing, but the local node until it stands alone (story 12)."""
        if not self.leaving:
            return self.wanted
        local = self.engine.local
        alone = all(s.number == local for s in self.standing)
        return () if alone else tuple(w for w in self.wanted if w.number == local)

    def difference(self) -> Difference:
        """Target against standing."""
        return difference(self.target(), self.standing, self.engine.local, self.lives)

    def need(self, number: int) -> Need:
        """What is to be done next for this number."""
        return self.difference().need(number)

    def phase(self, number: int) -> Node:
        """Where this number stands."""
        slot = self.slots.get(number)
        if slot is not None:
            return slot.phase
        return Node.ABSENT if self.difference().holder(number) is None else Node.RIGHT

    @property
    def _by_number(self) -> bool:
        """Whether directories are named by nodeid, as the DLM's are."""
        return traits(self.driver).lockspaces

    def name_of(self, number: int) -> str:
        """The name by which a person knows this number: by the engine's configuration, else by what stands."""
        configured = (c.name for c in self.engine.configured if c.number == number)
        standing = (s.name for s in self.standing if number and s.number == number and not self._by_number)
        return next(configured, None) or next(standing, None) or f"nodeid {number}"

    def called(self, directory: str) -> str:
        """A node as its directory is called; where directories are called by numbers, as a person knows it."""
        return self.name_of(int(directory)) if self._by_number else directory

    def known(self, identity: NodeIdentity) -> NodeIdentity:
        """An identity for a person, likewise."""
        return replace(identity, name=self.name_of(identity.number)) if self._by_number else identity


_NEW = Slot(Node.ABSENT)


class Step(machine.Step[State, Action]):
    """A step of this mind.

    Attributes:
        linked: the node that is linked, by a look that this step has learned of; 0 for none.
    """

    linked = 0

    def slot(self, number: int) -> Slot:
        """A number's slot, to be changed; a new one where the number was at rest."""
        self.state.slots, slot = self.owned(self.state.slots, number, _NEW)
        return slot

    def rest(self, number: int) -> None:
        """The number is at rest: nothing is kept of its change."""
        self.state.slots = self.state.slots.without(number)

    def request(self, asked: Request) -> Request:
        """This request, to be changed."""
        self.state.requests, request = self.owned(self.state.requests, (asked.connection, asked.request), asked)
        return request

    def drop(self, asked: Request) -> None:
        """This request is over."""
        self.state.requests = self.state.requests.without((asked.connection, asked.request))

    def surprise(self, state: str, cause: str, level: str = "error") -> None:
        """Something came that cannot come in this state: log it, and count it for status."""
        totals = self.state.totals
        self.state.totals = replace(totals, surprises=totals.surprises + 1)
        self.do(log(Event.SURPRISE, level, state=state, cause=cause))
