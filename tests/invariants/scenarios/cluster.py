"""Histories recorded from a simulated cluster, and the edits that turn them into scenarios for the checkers."""

from collections.abc import Callable
from dataclasses import replace
from functools import lru_cache

from libo2cb.events import Event
from tests.cluster.checked import CheckedCluster
from tests.cluster.simulated import uuid
from tests.invariants.history import O2CB, OCFS2, Client, Engine, Fact, HistoryBuilder, Kernel, Process

F = uuid("F")
G = uuid("G")
SHORT = {F: "F", G: "G"}
SECOND = 1_000_000_000
Mounts = tuple[tuple[str, int], ...]
"""Mounts in order, each as a filesystem and a node number."""


@lru_cache
def recorded(size: int, mounts: Mounts) -> tuple[tuple[Fact, ...], str]:
    """The history of a cluster of real controllers until it is up with these mounts, and its ring."""
    state = CheckedCluster(size, recorded=True)
    state.engine.cut([[n] for n in state.nodes])
    for n in state.nodes:
        state.engine.readdress(n, f"10.0.0.{n}")
        state.power_on(n)
    state.engine.heal()
    state.settle()
    for fs, n in mounts:
        state.client(n, SHORT[fs])
        state.settle()
    return state.record(), str(state.engine.engines[1].ring)


class Scenario(HistoryBuilder):
    """A recorded history of n1, n2 and n3, edited by hand. Each method adds one event."""

    def __init__(self) -> None:
        super().__init__()
        self.boots = {1: 1, 2: 1, 3: 1}
        self.ring = "1.4"
        self._size = 0
        self._mounts: Mounts = ()
        self._played = 0

    def life(self, n: int) -> str:
        return f"{n}/boot{self.boots[n]}"

    def lives(self, *numbers: int) -> list[str]:
        return [self.life(n) for n in numbers]

    def boot(self, n: int, address: str | None = None) -> None:
        self.engine(f"n{n}", Engine.BOOTED, number=n, boot=f"boot{self.boots[n]}", address=address or f"10.0.0.{n}")

    def off(self, n: int) -> None:
        self.engine(f"n{n}", Engine.DIED, cause="power off")

    def back(self, n: int, address: str | None = None) -> None:
        self.boots[n] += 1
        self.boot(n, address)

    def up(self, n: int, *daemons: str) -> None:
        for daemon in daemons or (O2CB, OCFS2):
            self.process(f"n{n}", daemon, Process.STARTED, pid=100 + n)
            self.daemon_logs(f"n{n}", daemon, Event.STARTING, pid=100 + n)
            self.daemon_logs(f"n{n}", daemon, Event.ENGINE_UP, cluster="c", local=n)

    def report_membership(self, n: int, *members: int, quorate: bool = True, left: tuple[int, ...] = ()) -> None:
        fields = {"ring": self.ring, "quorate": quorate, "members": list(members), "joined": [], "left": list(left)}
        self.engine(f"n{n}", Engine.MEMBERS, **fields)
        for daemon in (O2CB, OCFS2):
            self.daemon_logs(f"n{n}", daemon, Event.MEMBERS, **fields)

    def configured(self, n: int, *numbers: int) -> None:
        """The engine delivers the configuration to node n."""
        self.engine(f"n{n}", Engine.CONFIGURED, nodes=[f"{m}=10.0.0.{m}" for m in numbers])

    def attribute(self, n: int, name: str, attribute: str, value: object, errno: int = 0) -> None:
        self.kernel(f"n{n}", Kernel.SET_NODE, name=name, attribute=attribute, value=value, errno=errno)

    def make(self, n: int, m: int, address: str | None = None) -> None:
        self.kernel(f"n{n}", Kernel.MAKE_NODE, name=f"n{m}", errno=0)
        self.attribute(n, f"n{m}", "ipv4_port", 7777)
        self.attribute(n, f"n{m}", "ipv4_address", address or f"10.0.0.{m}")
        self.attribute(n, f"n{m}", "num", m)
        if n == m:
            self.attribute(n, f"n{m}", "local", 1)

    def rmdir(self, n: int, m: int, errno: int = 0) -> None:
        self.kernel(f"n{n}", Kernel.REMOVE_NODE, name=f"n{m}", errno=errno)

    def link(self, n: int, m: int, fs: str = F) -> None:
        self.kernel(f"n{n}", Kernel.LINK, fs=fs, name=f"n{m}", errno=0)
        self.daemon_logs(f"n{n}", OCFS2, Event.LINKED, fs=fs, number=m, name=f"n{m}", life=self.life(m))

    def unlink(self, n: int, m: int, fs: str = F) -> None:
        self.kernel(f"n{n}", Kernel.UNLINK, fs=fs, name=f"n{m}", errno=0)

    def stop(self, n: int, fs: str = F) -> None:
        self.daemon_logs(f"n{n}", OCFS2, Event.GROUP_STOPPED, fs=fs, cause="a member is lost")

    def start(self, n: int, members: list[str], lost: list[str] | None = None, count: int = 1, fs: str = F) -> None:
        self.daemon_logs(
            f"n{n}",
            OCFS2,
            Event.GROUP_STARTED,
            fs=fs,
            start=self.start_name(fs, count),
            members=members,
            lost=lost or [],
        )

    def finish(self, n: int, members: list[str], count: int = 1, fs: str = F) -> None:
        self.daemon_logs(f"n{n}", OCFS2, Event.GROUP_FINISHED, fs=fs, start=self.start_name(fs, count), members=members)

    def ask(self, n: int, what: Event, fs: str = F, **fields: object) -> None:
        self.daemon_logs(f"n{n}", OCFS2, what, fs=fs, service="ocfs2", **fields)

    def mounted(self, n: int, fs: str = F) -> None:
        self.client(f"n{n}", Client.MOUNTED, fs, f"/mnt/{SHORT[fs]}")

    def unmounted(self, n: int, fs: str = F) -> None:
        self.client(f"n{n}", Client.UNMOUNTED, fs, f"/mnt/{SHORT[fs]}")

    def cluster(self, *numbers: int) -> None:
        """Record a start: all nodes are up, their trees complete, and the daemons ready."""
        self._size = len(numbers)
        self._play()

    def mount_all(self, *numbers: int, fs: str = F) -> None:
        """Record that these nodes mount a filesystem, one after the other."""
        self._mounts += tuple((fs, n) for n in numbers)
        self._play()

    def _play(self) -> None:
        assert len(self.facts) == self._played, "nothing can be recorded after a manual edit"
        facts, self.ring = recorded(self._size, self._mounts)
        self.facts, self._played = list(facts), len(facts)

    def leave_out(self, n: int, event: Event) -> None:
        """Remove all of a node's log lines of this kind."""
        kept = [f for f in self.facts if (f.node, f.kind) != (f"n{n}", event)]
        self.facts = [replace(f, order=order) for order, f in enumerate(kept)]

    def start_name(self, fs: str, count: int) -> str:
        """The name of a START: 1 is the last that was recorded in this ring, or the first of a later one."""
        starts = [f.text("start") for f in self.facts[: self._played] if f.kind == Event.GROUP_STARTED and f.fs == fs]
        ring, _, last = starts[-1].partition("#") if starts else ("", "", "")
        return f"{self.ring}#{int(last) + count - 1 if ring == self.ring else count}"

    def next_ring(self) -> None:
        """The membership changes."""
        self.ring = f"1.{int(self.ring.split('.')[1]) + 4}"

    def joins_alone(self) -> None:
        """n1, the only node, joins and tells its client to mount."""
        self.ask(1, Event.MOUNT_ASKED, uid=0)
        self.kernel("n1", Kernel.MAKE_REGION, fs=F, errno=0)
        self.link(1, 1)
        self.start(1, self.lives(1))
        self.finish(1, self.lives(1))
        self.ask(1, Event.MOUNT_ANSWERED, code=0)

    def lose(self, n: int, *survivors: int) -> None:
        """Node n loses power; the survivors notice and stop."""
        self.off(n)
        self.next_ring()
        for s in survivors:
            self.report_membership(s, *survivors, left=(n,))
            self.daemon_logs(f"n{s}", OCFS2, Event.LIFE_LOST, fs=F, life=self.life(n), cause="NODEDOWN")
            self.stop(s)

    def fenced(self, n: int, by: int, cause: str = "power-off confirmed") -> None:
        self.daemon_logs(f"n{by}", OCFS2, Event.LIFE_FENCED, life=self.life(n), cause=cause)

    def recover(self, n: int, *survivors: int, count: int = 1) -> None:
        for s in survivors:
            self.start(s, self.lives(*survivors), self.lives(n), count)
            self.unlink(s, n)
        for s in survivors:
            self.finish(s, self.lives(*survivors), count)
            self.rmdir(s, n)


def mounted_pair() -> Scenario:
    s = Scenario()
    s.cluster(1, 2)
    s.mount_all(1, 2)
    return s


def mounted_three() -> Scenario:
    s = Scenario()
    s.cluster(1, 2, 3)
    s.mount_all(1, 2, 3)
    return s


def joining_pair() -> Scenario:
    """n1 has the filesystem. n2 has requested it and created its region, but nothing is stopped or linked yet."""
    s = Scenario()
    s.cluster(1, 2)
    s.mount_all(1)
    s.ask(2, Event.MOUNT_ASKED, uid=0)
    s.kernel("n2", Kernel.MAKE_REGION, fs=F, errno=0)
    return s


def answered_alone() -> Scenario:
    """The only node has joined and told its client to mount."""
    s = Scenario()
    s.cluster(1)
    s.joins_alone()
    return s


ScenarioFactory = Callable[[], Scenario]
