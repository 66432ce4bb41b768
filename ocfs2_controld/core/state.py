"""The state of the mind: comparable, and rebuilt from kernel, mount table and channel after each restart.

A step works on a copy of it (libo2cb.daemon.machine). The State itself, filesystems, sessions and fences are changed
there field by field. All other values are frozen, and put in place whole.
"""

from dataclasses import dataclass, field

from ocfs2_controld.core.cluster import Channel, Comeback, Engine, Eviction, Fence, Locks, Present
from ocfs2_controld.core.driver import Driver
from ocfs2_controld.core.events import Barred
from ocfs2_controld.core.fencing import FencingState, Hold
from ocfs2_controld.core.filesystem import IDLE, Local, Session
from ocfs2_controld.core.settings import Settings
from ocfs2_controld.core.table import is_bound
from protocol.frozen import EMPTY, FrozenMap, replace
from protocol.group import Group, GroupTable, Message, View, ViewMember
from protocol.identity import Life, NodeIdentity, Ring, life

_NO_GROUP = Group()


@dataclass(slots=True, unsafe_hash=True)
class State:
    """Everything that the mind knows.

    Attributes:
        settings: what never changes.
        engine: the membership port's word.
        channel: the view, and the collection or change.
        table: the replicated table; None before this daemon's first complete change.
        minor: the minor version of the group protocol that all members of the last complete change speak.
        present: members of the complete change, by node.
        standing: this node as it last stated itself, or as its own kernel had it when this daemon started.
        spoke: node to the ring of the last complete change in which it was present.
        away: node to since when its daemon is away while the node is not.
        comebacks: by node, the last return of a daemon that was away.
        said: our words of this change that have not come back yet.
        said_at: since when none of them has come back.
        locals: filesystems of this node, by UUID.
        mounts: the mount table, by UUID.
        strays: what it shows and no client has asked for here, by UUID: since when.
        sessions: client connections.
        locks: our side of the ordering protocol.
        fences: fencings under way here.
        fencing: what decides whether and when this node may fence.
        evictions: nodes that have to go.
        clean: nodes whose daemon has said goodbye, and that have not come back since.
        service: the service lock: True held, False refused or not asked, None asked.
        service_at: when to ask for the service lock again, after it was refused.
        reset: why this node resets itself; None while it is not.
        ending: why the daemon ends; None while it does not.
        ready: as last told to the service manager.
        found: the kernel's tree was read after start.
        named: waits that have been logged, with when they began and the reason.
        counts: signals refused, violations and such, by name.
        last_death: life, when, and for how many seconds its groups were stopped here.
        driver_state: what only the driver reads; an immutable value.
        barred: why this node may join no lockspace; None when it may.
    """

    settings: Settings
    engine: Engine = field(default_factory=Engine)
    channel: Channel = field(default_factory=Channel)
    table: GroupTable | None = None
    minor: int = 0
    present: FrozenMap[int, Present] = EMPTY
    standing: NodeIdentity | None = None
    spoke: FrozenMap[int, Ring] = EMPTY
    away: FrozenMap[int, float] = EMPTY
    comebacks: FrozenMap[int, Comeback] = EMPTY
    said: frozenset[Message] = frozenset()
    said_at: float = 0.0
    locals: FrozenMap[str, Local] = EMPTY
    mounts: FrozenMap[str, tuple[str, ...]] = EMPTY
    strays: FrozenMap[str, float] = EMPTY
    sessions: FrozenMap[int, Session] = EMPTY
    locks: Locks = field(default_factory=Locks)
    fences: FrozenMap[Life, Fence] = EMPTY
    fencing: FencingState = field(default_factory=FencingState)
    evictions: FrozenMap[int, Eviction] = EMPTY
    clean: frozenset[int] = frozenset()
    service: bool | None = False
    service_at: float = 0.0
    reset: str | None = None
    ending: str | None = None
    ready: bool = False
    found: bool = False
    named: FrozenMap[str, tuple[float, str]] = EMPTY
    counts: FrozenMap[str, int] = EMPTY
    last_death: tuple[Life, float, float | None] | None = None
    driver_state: object = None
    barred: Barred | None = None

    @property
    def driver(self) -> Driver:
        """The kernel driver."""
        return self.settings.driver

    @property
    def me(self) -> Life:
        """This node's life."""
        return life(self.engine.local, self.settings.boot)

    @property
    def identity(self) -> NodeIdentity | None:
        """This node as the others shall lock and link it; None before the engine has told.

        The configuration gives A another address while A is in a group. Its own kernel keeps the old one, pinned by the
        links; B, which joins now, must not link A at an address that A's life does not have (law 4). So A goes on under
        its old address until it is in no group, and B's join is refused or waits till then.
        """
        node = self.engine.node(self.engine.local)
        if node is None:
            return None
        configured = NodeIdentity(node.number, node.address, self.settings.port, node.name)
        if self.standing is None or self.standing == configured:
            return configured
        pinned = any(local.region for local in self.locals.values())
        # With fs/dlm its own entry never changes: a join that has got the lock of it goes on at that address.
        pinned |= self.driver.rules.locks_per_boot and self.standing.key in self.locks.held
        if not pinned and not (self.table is not None and is_bound(self.table, self.me)):
            return configured
        return self.standing if self.standing.name else replace(self.standing, name=node.name)  # fs/dlm keeps no name

    @property
    def member(self) -> ViewMember:
        """This daemon on the channel."""
        return ViewMember(self.engine.local, self.settings.pid)

    @property
    def view(self) -> View | None:
        """The view that a statement answers; None while there is none.

        Whether we know our own number yet does not matter: a statement that comes before the engine has told us would
        be lost, and waited for in vain.
        """
        ring, members = self.channel.ring, self.channel.members
        if ring is None or not members:
            return None
        return View(ring, tuple(m for m in members if m not in self.channel.expelled))

    @property
    def complete(self) -> bool:
        """Whether a change is complete, so that words can be said in it."""
        return self.channel.change is not None and self.table is not None and self.reset is None and self.ending is None

    @property
    def good(self) -> bool:
        """Conditions *ring* and *quorum*: the quorum is that of the ring that the channel has."""
        return self.engine.up and self.engine.quorate and self.engine.ring == self.channel.ring is not None

    @property
    def actor(self) -> int:
        """The node that acts for all where one has to: the lowest of the change that is not to go; 0 for none."""
        return min((n for n in self.present if n not in self.evictions), default=0)

    @property
    def acts(self) -> bool:
        """Whether that is this node, and it may act now."""
        return self.complete and self.good and self.actor == self.engine.local

    @property
    def fencer(self) -> int:
        """The node that fences: the lowest of the change that stays and is able to; 0 for none."""
        return min((n for n in self.present if n not in self.evictions and n not in self.fencing.unable), default=0)

    def hold_on(self, node: int) -> Hold | None:
        """The hold on the fence of a node outside the ring. One in the ring has the grace time instead."""
        return None if node in self.engine.members else self.fencing.holds.get(node)

    def group(self, fs: str) -> Group:
        """A group of the table; an empty one when there is none."""
        return self.table.groups.get(fs, _NO_GROUP) if self.table is not None else _NO_GROUP

    def local(self, fs: str) -> Local:
        """A filesystem of this node; an idle one when it is not known."""
        return self.locals.get(fs, IDLE)
