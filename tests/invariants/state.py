"""The parts of a ClusterState: what is known of a node, its entries, daemons and groups at one point in a history."""

from dataclasses import dataclass, field

from protocol.identity import Life
from tests.invariants.history import Fact, Kernel

LOCKSPACE_CALLS = (Kernel.ASK, Kernel.ANSWER, Kernel.STOP, Kernel.START, Kernel.END, Kernel.CLOSE_MONITOR)
UNSET_ADDRESS = "0.0.0.0"  # noqa: S104 (the kernel's "not set")


@dataclass(slots=True)
class Directory:
    """A node directory."""

    number: int = 0
    address: str = UNSET_ADDRESS
    port: int = 0
    local: bool = False
    made: int = -1

    @property
    def complete(self) -> bool:
        """Whether all attributes of its identity are set."""
        return self.number != 0 and self.port != 0 and self.address != UNSET_ADDRESS


@dataclass(frozen=True, slots=True)
class Link:
    """An existing link: where in the history it was made, and for which boot if that is known."""

    order: int
    number: int
    life: Life | None


@dataclass(slots=True)
class Lockspace:
    """A lockspace in a kernel: its pending event (join, leave or none), and the links that its last START read."""

    waits: str = ""
    asked: int = -1
    running: bool = False
    members: dict[str, Link] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SeenMembership:
    """A membership as a daemon has read it."""

    order: int
    ring: str
    quorate: bool
    members: frozenset[int]


@dataclass(slots=True)
class Daemon:
    """One run of a daemon, from its own log and from outside observations of its process."""

    order: int
    incarnation: str = ""
    up: bool = True
    ready: bool = False
    membership: SeenMembership | None = None
    engine_down: bool = False
    wanted: dict[int, str] = field(default_factory=dict)
    queued: set[int] = field(default_factory=set)
    unfit: set[int] = field(default_factory=set)
    classic: bool = False
    dlm: bool = False
    ending: bool = False


@dataclass(slots=True)
class Group:
    """A group as the node's current ocfs2_controld has logged it."""

    running: bool = False
    start: str = ""
    members: frozenset[Life] = frozenset()
    started: int = -1
    stopped: int = -1
    finished: bool = False


@dataclass(slots=True)
class Node:
    """A node."""

    name: str
    number: int = 0
    address: str = ""
    life: Life | None = None
    lives: list[Life] = field(default_factory=list)
    booted: int = -1
    paused: bool = False
    tree: dict[str, Directory] = field(default_factory=dict)
    regions: dict[str, dict[str, Link]] = field(default_factory=dict)
    lockspaces: dict[str, Lockspace] = field(default_factory=dict)
    pins: dict[str, set[str]] = field(default_factory=dict)
    held: set[str] = field(default_factory=set)
    beats: dict[str, set[int]] = field(default_factory=dict)
    configured: dict[int, str] = field(default_factory=dict)
    departed: set[str] = field(default_factory=set)
    busy: dict[str, int] = field(default_factory=dict)
    mounts: dict[str, dict[str, int]] = field(default_factory=dict)
    daemons: dict[str, Daemon] = field(default_factory=dict)
    groups: dict[str, Group] = field(default_factory=dict)
    membership: SeenMembership | None = None

    def is_configured(self, name: str) -> bool:
        """Whether the entry of this name is in the engine's configuration, by number and address."""
        it = self.tree.get(name)
        return it is not None and bool(it.number) and self.configured.get(it.number) == it.address

    @property
    def dlm(self) -> bool:
        """Whether its daemons drive fs/dlm."""
        return any(daemon.dlm for daemon in self.daemons.values())

    def lockspace_call(self, fact: Fact) -> None:
        """Apply a fact of LOCKSPACE_CALLS."""
        if not fact.done:
            return
        space = self.lockspaces.get(fact.fs, Lockspace())
        match fact.kind:
            case Kernel.ASK:
                self.lockspaces[fact.fs], space.waits, space.asked = space, fact.text("what"), fact.order
            case Kernel.ANSWER:
                space.waits = ""
            case Kernel.STOP:
                space.running = False
            case Kernel.START:
                space.running, space.members = True, dict(self.regions.get(fact.fs, {}))
            case Kernel.END:
                self.lockspaces.pop(fact.fs, None)
            case Kernel.CLOSE_MONITOR:
                for each in self.lockspaces.values():
                    each.running = False

    @property
    def dead(self) -> bool:
        """Whether its last known boot has ended."""
        return self.life is None and bool(self.lives)

    @property
    def in_use(self) -> bool:
        """Whether a filesystem is mounted here, or a region exists."""
        return bool(self.regions) or bool(self.mounts)

    def writes(self, fs: str) -> bool:
        """Whether it has the filesystem mounted."""
        return fs in self.mounts

    def linked(self, fs: str) -> dict[int, str]:
        """The node numbers that it links for this filesystem, each with its address."""
        links = self.regions.get(fs, {})
        return {link.number: self.tree.get(name, Directory()).address for name, link in links.items()}

    def named(self, number: int) -> str | None:
        """The directory that has this number."""
        return next((name for name, d in self.tree.items() if d.number == number), None)

    def daemon_up(self, daemon: str) -> Daemon | None:
        """The daemon's current run, if its process is alive."""
        it = self.daemons.get(daemon)
        return it if it is not None and it.up else None
