"""The record of a run: one ordered list of facts from the kernel, corosync, the daemons' logs and the mount table.

The kernel's journal, corosync's history and the mount table are authoritative. The last lines of a daemon's log may be
missing, because `kill -9` can fall between an action and its line. No checker treats a killed daemon's missing line as
a violation (see cluster_state.py).
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from types import MappingProxyType
from typing import TypeAlias

from libo2cb.events import Event, Log

Value: TypeAlias = object


class Source(StrEnum):
    """Where a fact comes from."""

    KERNEL = "kernel"
    ENGINE = "engine"
    DAEMON = "daemon"
    CLIENT = "client"


class Kernel(StrEnum):
    """A call on a node's tree, with its `errno` (0 for success). Each comment lists the other fields."""

    MAKE_CLUSTER = "make_cluster"
    REMOVE_CLUSTER = "remove_cluster"
    MAKE_NODE = "make_node"  # name
    SET_NODE = "set_node"  # name, attribute (num, ipv4_address, ipv4_port, local), value
    REMOVE_NODE = "remove_node"  # name
    MAKE_REGION = "make_region"  # fs
    REMOVE_REGION = "remove_region"  # fs
    LINK = "link"  # fs, name
    UNLINK = "unlink"  # fs, name
    POWER_OFF = "power_off"  # target (the node that is powered off; by default its own), why
    HELD = "held"  # name: something other than a link pins the node directory
    RELEASED = "released"  # name
    BEATS = "beats"  # fs, number: this node's kernel sees that node's disk heartbeat there
    SILENT = "silent"  # fs, number: it no longer does
    # with the driver dlm
    ASK = "ask"  # fs, what (join, leave): a program waits in the kernel
    ANSWER = "answer"  # fs, result (0, or minus an errno)
    STOP = "stop"  # fs
    START = "start"  # fs
    END = "end"  # fs: the kernel has taken the lockspace down
    STORE = "store"  # a service manager stores ocfs2_controld's descriptors for the rest of this boot
    CLOSE_MONITOR = "close_monitor"  # its last descriptor: every lockspace stops
    HARM = "harm"  # why: the previous call would hang or crash a real kernel, or corrupt a volume


class Engine(StrEnum):
    """What happened to nodes, and what the engine delivered to them."""

    BOOTED = "booted"  # number, boot, address: the node has booted
    DIED = "died"  # cause: the node is powered off, and its boot has ended
    READDRESSED = "readdressed"  # number, address: the configuration has another address now
    CONFIGURED = "configured"  # delivered to the node: nodes (NUMBER=ADDRESS)
    MEMBERS = "members"  # delivered to the node: ring, quorate, members, joined, left
    CUT = "cut"
    HEALED = "healed"
    PAUSED = "paused"  # the node's processes are suspended
    RESUMED = "resumed"


class Process(StrEnum):
    """Events of a daemon's process, as seen from outside (source DAEMON)."""

    STARTED = "process_started"  # daemon, pid, incarnation
    KILLED = "process_killed"  # daemon: by force, from outside
    ENDED = "process_ended"  # daemon, code: by itself
    SIGNALLED = "process_signalled"  # daemon, signal: SIGTERM or another signal that can be refused


class Client(StrEnum):
    """The mount table."""

    MOUNTED = "mounted"  # fs, mount_point
    UNMOUNTED = "unmounted"  # fs, mount_point


O2CB = "o2cb_controld"
OCFS2 = "ocfs2_controld"


@dataclass(frozen=True, slots=True)
class Fact:
    """One recorded fact.

    Attributes:
        order: its position in the history, by which violations refer to it.
        node: name of the node it happened on, or None when it concerns all.
        source: where it comes from.
        kind: a value of Kernel, Engine, Process, Client or libo2cb.events.Event.
        fields: its data. Log lines have daemon and, where known, incarnation and boot.
        mono: CLOCK_MONOTONIC in ns, or virtual time in ns; None where time is not recorded.
    """

    order: int
    node: str | None
    source: Source
    kind: str
    fields: Mapping[str, Value]
    mono: int | None = None

    def text(self, name: str) -> str:
        """A field as text, empty when absent."""
        value = self.fields.get(name)
        return "" if value is None else str(value)

    def number(self, name: str, default: int = 0) -> int:
        """A field as a number.

        Raises:
            ValueError: the field is present but not a number.
        """
        value = self.fields.get(name)
        if value is None or value == "":
            return default
        return value if isinstance(value, int) else int(str(value))

    def flag(self, name: str) -> bool:
        """A field as a truth value."""
        return self.fields.get(name) in (True, 1, "1", "true", "True", "yes")

    def texts(self, name: str) -> tuple[str, ...]:
        """A field that is a list, as texts."""
        value = self.fields.get(name)
        return tuple(str(v) for v in value) if isinstance(value, list | tuple | set | frozenset) else ()

    def numbers(self, name: str) -> tuple[int, ...]:
        """A field that is a list, as numbers."""
        return tuple(int(v) for v in self.texts(name))

    @property
    def done(self) -> bool:
        """Whether a kernel call succeeded."""
        return not self.fields.get("errno")

    @property
    def fs(self) -> str:
        """The group's UUID, in capitals."""
        return self.text("fs").upper()

    @property
    def daemon(self) -> str:
        """Which daemon logged the line."""
        return self.text("daemon")

    def __str__(self) -> str:
        logged = " ".join(f"{k}={v}" for k, v in self.fields.items() if k not in ("daemon", "boot", "incarnation"))
        who = self.daemon or str(self.source)
        return f"#{self.order} {self.node or '-'} {who}: {self.kind}{' ' if logged else ''}{logged}"


@dataclass(frozen=True, slots=True)
class History:
    """Facts in their order.

    Attributes:
        facts: the facts; `order` ascends.
        at_rest: whether the cluster settled at the end, so that what must hold eventually can be checked.
        owner: the uid that counts as root: 0, or in a sandbox the uid of its owner.
        problems: what the loader could not read, in sentences.
    """

    facts: tuple[Fact, ...]
    at_rest: bool = False
    owner: int = 0
    problems: tuple[str, ...] = ()

    def __iter__(self) -> Iterator[Fact]:
        return iter(self.facts)

    def __len__(self) -> int:
        return len(self.facts)


@dataclass(slots=True)
class HistoryBuilder:
    """Builds a history fact by fact; each `add` gives the fact, so that it can be fed to a Checker at once.

    Attributes:
        facts: what was added so far.
        mono: the time, in ns, given to what is added next; None leaves time out.
    """

    facts: list[Fact] = field(default_factory=list)
    mono: int | None = None

    def add(self, node: str | None, source: Source, kind: str, **fields: Value) -> Fact:
        """Add a fact of any source."""
        fact = Fact(len(self.facts), node, source, str(kind), MappingProxyType(fields), self.mono)
        self.facts.append(fact)
        return fact

    def kernel(self, node: str, kind: Kernel, **fields: Value) -> Fact:
        """A call on the node's tree."""
        return self.add(node, Source.KERNEL, kind, **fields)

    def engine(self, node: str | None, kind: Engine, **fields: Value) -> Fact:
        """Add what happened to a node, or was delivered to it."""
        return self.add(node, Source.ENGINE, kind, **fields)

    def process(self, node: str, daemon: str, kind: Process, **fields: Value) -> Fact:
        """A daemon's process started or ended."""
        return self.add(node, Source.DAEMON, kind, daemon=daemon, **fields)

    def daemon_logs(self, node: str, daemon: str, event: Event, **fields: Value) -> Fact:
        """A line of a daemon's log."""
        return self.add(node, Source.DAEMON, event, daemon=daemon, **fields)

    def log(self, node: str, daemon: str, line: Log, **stamp: Value) -> Fact:
        """Add a log entry of a controller. `stamp` has the fields that the runtime adds (boot, incarnation)."""
        return self.add(node, Source.DAEMON, line.event, **{"daemon": daemon, **stamp, **dict(line.fields)})

    def client(self, node: str, kind: Client, fs: str, mount_point: str = "/mnt") -> Fact:
        """A change of the node's mount table."""
        return self.add(node, Source.CLIENT, kind, fs=fs, mount_point=mount_point)

    def history(self, *, at_rest: bool = False, owner: int = 0) -> History:
        """What was added, as a history."""
        return History(tuple(self.facts), at_rest, owner)


def ordered(loose: Iterable[tuple[int, str | None, Source, str, Mapping[str, Value]]]) -> tuple[Fact, ...]:
    """Facts from (mono, node, source, kind, fields), numbered by mono; equal times keep their given order."""
    rows = sorted(loose, key=lambda row: row[0])
    return tuple(Fact(i, node, source, kind, fields, mono) for i, (mono, node, source, kind, fields) in enumerate(rows))
