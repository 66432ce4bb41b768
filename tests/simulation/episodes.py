"""The episodes of a run: the situations at which the fault injector aims.

Each episode aims at one situation in which the protocol is known to be delicate: a phase of a membership change, final
messages that only their sender has received, a daemon that restarts before its absence is noticed, or two successive
majorities. The victim, the moment and the delayed event streams are random.
"""

import random
from abc import ABC, abstractmethod
from collections.abc import Callable
from errno import EBUSY, EIO, ENOMEM

from libo2cb.sandbox.engine.model import Activity
from protocol.group import Phase
from tests.cluster.checked import O2CB, OCFS2, CheckedCluster
from tests.cluster.simulated import Choice, SimNode, uuid

PATIENCE = 150
"""The maximum number of steps to advance a membership change towards the wanted phase."""
MOUNTED = 4
"""The maximum number of nodes on which a filesystem is mounted initially."""
STALLED = 30
"""The maximum number of time steps while a daemon is paused."""
BURST = (1, 2, 2, 3, 3, 5)
WALKS = (0, 0, 0, 1, 2, 4, 8, 16, 32)
CLIENTS = ("mount", "umount", "client dies", "fence", "time")
"""The faults that every run uses."""
SIGNALS = ("SIGTERM", "SIGINT", "SIGHUP", "SIGQUIT")
CALLS = ("mkdir", "rmdir", "LINK", "UNLINK", "MAKE_REGION", "REMOVE_REGION")
ERRNOS = {"rmdir": (EBUSY, EBUSY, EIO), "mkdir": (ENOMEM, EIO)}


class EpisodeGenerator(ABC):
    """Draws the episodes and faults of a run."""

    cluster: CheckedCluster
    size: int

    def __init__(self, r: random.Random) -> None:
        self.random = r
        self.lagging: set[Choice] = set()
        self.filesystems = r.choice(("F", "F", "F", "FG"))
        self.off_addresses = 30
        # Swarm testing: each run uses only some faults and episodes, so that rare ones coincide often in some runs.
        self.kinds = [k for k in FAULT_KINDS if k in CLIENTS or r.random() < 0.5]
        self.episodes = [p for p in EPISODES if r.random() < 0.6] or [EpisodeGenerator.change]
        self.aim: int | None = None

    @abstractmethod
    def do(self, choice: Choice) -> None:
        """Perform one of the possible choices."""

    @abstractmethod
    def fault(self, name: str, *args: object) -> bool:
        """Inject a fault, and return whether it applied."""

    @abstractmethod
    def pass_time(self, most: float = 1000.0) -> None:
        """Advance time to the next timer, but by no more than this."""

    def chance(self, odds: float) -> bool:
        return self.random.random() < odds

    def somebody(self) -> int:
        """A random node, with a bias towards the episode's target."""
        if self.aim is not None and self.chance(0.5):
            return self.aim
        return self.random.randint(1, self.size)

    def some(self, odds: float = 0.4) -> tuple[int, ...]:
        return tuple(n for n in range(1, self.size + 1) if self.chance(odds))

    def lost_senders(self, *mostly: int) -> tuple[int, ...]:
        """The nodes whose last message no other node receives."""
        return tuple(n for n in range(1, self.size + 1) if self.chance(0.6 if n in mostly else 0.1))

    def address(self) -> str:
        self.off_addresses += 1
        return f"10.0.0.{self.off_addresses}"

    def here(self, fs: str, *, mounted: bool) -> list[SimNode]:
        """The nodes with a running daemon that have, or do not have, a filesystem mounted."""
        return [n for n in self.cluster.nodes.values() if n.ocfs2 is not None and bool(n.mounts.get(fs)) == mounted]

    # Random steps.

    def walk(self, steps: int) -> None:
        """Perform some possible choices in random order; delayed ones come last."""
        for _ in range(steps):
            if not self.step():
                return

    def step(self) -> bool:
        choices = self.cluster.choices()
        if not choices:
            return False
        if self.lagging:
            choices = [c for c in choices if c not in self.lagging] or choices
        self.do(self.random.choice(choices))
        return True

    def lag(self) -> None:
        """Choose what is delayed in this episode: a stream, a node's streams, a service on all nodes, or a daemon."""
        r, nodes = self.random, [str(n) for n in range(1, self.size + 1)]
        n = str(self.somebody())
        match r.randrange(7):
            case 0:
                self.lagging = set()
            case 1:
                self.lagging = {("deliver", n, OCFS2, r.choice(("channel", "membership")))}
            case 2:
                self.lagging = {("deliver", n, OCFS2, "channel"), ("deliver", n, OCFS2, "membership")}
            case 3:
                self.lagging = {("deliver", m, OCFS2, "membership") for m in nodes}
            case 4:
                self.lagging = {("deliver", m, OCFS2, "channel") for m in nodes if m != n}
            case 5:
                self.lagging = {(what, n) for what in ("o2cb acts", "o2cb reads", "connect")}
                self.lagging.add(("deliver", n, O2CB, "membership"))
            case _:
                self.lagging = {("ocfs2 acts", n), ("ocfs2 reads", n)}

    def until(self, seen: Callable[[], bool], steps: int = PATIENCE) -> bool:
        """Perform random steps until the condition holds."""
        for _ in range(steps):
            if seen():
                return True
            if not self.step() and not self._on():
                return seen()
        return seen()

    def _on(self) -> bool:
        """When no step is possible, complete a fence or advance time."""
        if self.cluster.fences and self.chance(0.7):
            return self.fault("fence", self.random.randrange(8))
        if self.chance(0.5):
            self.pass_time(6.0)
            return True
        return False

    def phase(self, fs: str) -> set[Phase]:
        """The phases that a group has in the tables of the cluster."""
        states = [n.ocfs2 for n in self.cluster.nodes.values() if n.ocfs2 is not None]
        groups = [s.table.groups.get(uuid(fs)) for s in states if s.table is not None]
        return {g.phase for g in groups if g is not None}

    # The parts of a run.

    def prologue(self) -> None:
        """Most runs begin with a filesystem mounted on some nodes."""
        for fs in self.filesystems:
            some = self.random.sample(range(1, self.size + 1), self.random.randint(0, min(self.size, MOUNTED)))
            for n in some:
                self.fault("mount", n, fs, False)
                if self.chance(0.5):
                    self.until(lambda: not self.cluster.choices())
            self.until(lambda: not self.cluster.choices())

    def episode(self) -> None:
        """Run one episode, followed by a full or partial recovery."""
        self.aim = None
        self.random.choice(self.episodes)(self)
        self.lagging = set()
        if self.chance(0.8):
            self.recover(self.random.choice((10, 40, 80, 120)))

    def recover(self, steps: int) -> None:
        """Recover: restart what is down, complete pending fences, and advance time."""
        for _ in range(steps):
            if self.step():
                continue
            if self.cluster.fences and self.chance(0.8):
                self.fault("fence", self.random.randrange(8))
            elif self.chance(0.6):
                if not self.repair():
                    return
            else:
                self.pass_time()

    def repair(self) -> bool:
        """Repair one thing that is down, and return whether there was any."""
        w, found = self.cluster, list[tuple[object, ...]]()
        for n, node in w.nodes.items():
            state = w.engine.engines[n].state
            if not node.power:
                found.append(("power on", n, self.address() if self.chance(0.3) else "", self.chance(0.5)))
                continue
            if state is Activity.DOWN:
                found.append(("engine start", n, self.chance(0.5)))
            elif state is Activity.HUNG:
                found.append(("resume", n, self.chance(0.5)))
            found.extend(("start", n, d) for d, x in ((O2CB, node.o2cb), (OCFS2, node.ocfs2)) if x is None)
            found.extend(("go on", n, d) for d in sorted(node.paused))
            if node.refusals:
                found.append(("obey", n))
            if node.busy:
                found.append(("free", n))
        if any(e.side for e in w.engine.engines.values()):
            found.append(("heal",))
        if not found:
            return False
        name, *args = self.random.choice(found)
        repaired = self.fault(str(name), *args)
        if name == "start" and len(found) == 1 and self._is_locked_out(w.nodes[args[0]]):
            self.pass_time(1.0)
        return repaired

    def _is_locked_out(self, node: SimNode) -> bool:
        """Whether only time can let ocfs2_controld start, as while o2cb_controld waits for corosync to stop."""
        return node.ocfs2 is None and not self.cluster.choices()

    def inject_one(self) -> None:
        """Inject one of the faults that this run uses."""
        name = self.random.choice(self.kinds)
        FAULT_KINDS[name](self)

    def burst(self) -> None:
        """Inject several faults in quick succession."""
        for _ in range(self.random.choice(BURST)):
            self.inject_one()
            self.walk(self.random.choice(WALKS))

    def begin_change(self, fs: str) -> None:
        """Start a join or a leave, and make its node the target."""
        out, inside = self.here(fs, mounted=False), self.here(fs, mounted=True)
        if out and (not inside or self.chance(0.6)):
            self.aim = self.random.choice(out).number
            self.fault("mount", self.aim, fs, self.chance(0.15))
        elif inside:
            self.aim = self.random.choice(inside).number
            self.fault("umount", self.aim, fs, self.chance(0.2))

    # Episodes.

    def storm(self) -> None:
        """Random faults at random moments."""
        for _ in range(self.random.randint(1, 4)):
            if self.chance(0.3):
                self.lag()
            self.burst()

    def change(self) -> None:
        """A join or a leave is advanced to one of its phases, and hit there."""
        fs = self.random.choice(self.filesystems)
        self.begin_change(fs)
        if self.chance(0.6):
            self.lag()
        wanted = self.random.choice((Phase.LOCK, Phase.STOP, Phase.START, Phase.START, Phase.RECOVER))
        self.until(lambda: wanted in self.phase(fs), 60)
        self.walk(self.random.choice(WALKS))
        if self.chance(0.5):
            self.lag()
        self.burst()
        if self.chance(0.3):
            self.begin_change(fs)

    def recovery(self) -> None:
        """A node fails, and more faults occur while the others recover."""
        fs = self.random.choice(self.filesystems)
        inside = self.here(fs, mounted=True)
        if inside:
            self.aim = self.random.choice(inside).number
            FAULT_KINDS[self.random.choice(("power off", "cut", "hang", "fast restart", "engine crash", "kill"))](self)
        self.until(lambda: Phase.RECOVER in self.phase(fs), 60)
        if self.chance(0.5):
            self.begin_change(fs)
        self.lag()
        self.walk(self.random.choice(WALKS))
        if self.cluster.fences and self.chance(0.5):
            self.fault("fence", self.random.randrange(8))
            self.walk(self.random.choice(WALKS))
        self.burst()

    def lose_last_message(self) -> None:
        """A node receives its own message before any other node, acts on it, and fails; the message is lost."""
        fs = self.random.choice(self.filesystems)
        self.begin_change(fs)
        n = self.aim or self.somebody()
        wanted = self.random.choice((Phase.LOCK, Phase.STOP, Phase.START, Phase.START, Phase.START))
        self.until(lambda: wanted in self.phase(fs), 60)
        # The others reply first and then receive nothing more; the node continues alone with its own messages.
        self.lagging = {("deliver", str(n), OCFS2, "channel")} if self.chance(0.7) else set()
        self.walk(self.random.choice((2, 4, 8, 16, 32)))
        others = [str(m) for m in range(1, self.size + 1) if m != n]
        self.lagging = {("deliver", m, OCFS2, "channel") for m in others}
        was = bool(self.cluster.nodes[n].mounts.get(fs))
        changed = self.until(lambda: bool(self.cluster.nodes[n].mounts.get(fs)) != was, 25)
        self.walk(0 if changed else self.random.choice(WALKS))
        lost = self.lost_senders(n)
        match self.random.randrange(5):
            case 0:
                self.fault("power off", n, lost)
            case 1 | 2:
                self.fault("cut", (n,), lost)
            case 3:
                self.fault("hang", n, lost)
            case _:
                self.fault("fast restart", n, self.chance(0.5), lost)
        if self.chance(0.4):
            self.walk(self.random.choice(WALKS))
            self.fault("heal")
        self.until(lambda: False, self.random.choice((10, 40)))

    def respawn(self) -> None:
        """Daemons die and restart before their absence is noticed."""
        fs = self.random.choice(self.filesystems)
        if self.chance(0.5):
            self.begin_change(fs)
            self.walk(self.random.choice((0, 4, 8, 16, 32)))
        self.lag()
        for _ in range(self.random.randint(1, 3)):
            n = self.somebody()
            for daemon in self.random.choice(((O2CB,), (OCFS2,), (OCFS2,), (O2CB, OCFS2))):
                self.fault("kill", n, daemon)
                if self.chance(0.3):
                    self.fault("signal", n, O2CB if daemon == OCFS2 else OCFS2, self.random.choice(SIGNALS))
                self.walk(self.random.choice(WALKS))
                self.fault("start", n, daemon)
            self.walk(self.random.choice(WALKS))

    def reboot(self) -> None:
        """Nodes reboot before their absence is noticed, with the same address or a new one."""
        fs = self.random.choice(self.filesystems)
        if self.chance(0.4):
            self.begin_change(fs)
            self.walk(self.random.choice(WALKS))
        self.lag()
        for _ in range(self.random.randint(1, 2)):
            n = self.somebody()
            self.fault("power off", n, self.lost_senders(n))
            self.walk(self.random.choice(WALKS))
            self.fault("power on", n, self.address() if self.chance(0.6) else "", self.chance(0.5))
            self.walk(self.random.choice(WALKS))
            if self.chance(0.5):
                self.fault("mount", n, fs, False)
                self.walk(self.random.choice(WALKS))

    def majorities(self) -> None:
        """Two successive majorities: a node that was in neither knows nothing, and those of the first are down."""
        fs, r = self.random.choice(self.filesystems), self.random
        if self.chance(0.5):
            for node in self.here(fs, mounted=True):
                self.fault("umount", node.number, fs, False)
            self.until(lambda: not self.cluster.choices(), 100)
        for _ in range(r.randint(1, 3)):
            minority = r.sample(range(1, self.size + 1), r.randint(1, max(1, (self.size - 1) // 2)))
            self.fault("cut", tuple(sorted(minority)), self.lost_senders())
            self.until(lambda: not self.cluster.choices(), r.choice((10, 60, 60)))
            majority = [n for n in range(1, self.size + 1) if n not in minority]
            if self.chance(0.7):
                self.fault("mount", r.choice(majority), fs, False)
                self.until(lambda: not self.cluster.choices(), r.choice((10, 60, 60)))
            if self.chance(0.7):
                n = r.choice(majority)
                self.fault("power off", n, ())
                self.walk(r.choice(WALKS))
                if self.chance(0.8):
                    self.fault("power on", n, "", False)

    def halves(self) -> None:
        """Some nodes lose and regain quorum without any failure, or the ring changes again before it is reported."""
        self.lag()
        for _ in range(self.random.randint(1, 3)):
            self.fault("cut", self.some(0.5), self.lost_senders())
            self.walk(self.random.choice(WALKS))
            if self.chance(0.8):
                self.fault("heal")
                self.walk(self.random.choice(WALKS))

    def stall(self) -> None:
        """A daemon hangs while the others wait for its reply, until they continue without it."""
        n, other = self.somebody(), self.somebody()
        self.fault("pause", n, OCFS2)
        if self.chance(0.5):
            self.begin_change(self.random.choice(self.filesystems))
        elif other != n:
            self.fault("kill", other, OCFS2)
            self.walk(self.random.choice(WALKS))
            self.fault("start", other, OCFS2)
        end = self.cluster.now + self.cluster.grace + self.random.choice((1.0, 4.0, 40.0))
        for _ in range(STALLED):
            if self.cluster.now >= end:
                break
            self.until(lambda: not self.cluster.choices())
            self.pass_time(min(5.0, end - self.cluster.now))
        if self.chance(0.7):
            self.fault("go on", n, OCFS2)

    def operator(self) -> None:
        """The cluster is split, and operators lower the expected votes on any side, mount, and ask for fences."""
        fs = self.random.choice(self.filesystems)
        self.begin_change(fs)
        self.walk(self.random.choice(WALKS) * 3)
        if self.chance(0.8):
            self.fault("cut", tuple(self.random.sample(range(1, self.size + 1), self.size // 2)), self.lost_senders())
        for n in self.random.sample(range(1, self.size + 1), self.size):
            self.walk(self.random.choice(WALKS))
            self.fault("lower votes", n)
            self.walk(self.random.choice(WALKS))
            self.fault("mount", n, fs, False)
        self.until(lambda: not self.cluster.choices())
        for _ in range(self.random.randint(0, 2)):
            self.fault("fence now", self.somebody(), self.somebody())
            self.until(lambda: False, self.random.choice(WALKS))

    def refuse_kernel_calls(self) -> None:
        """The kernel refuses calls during a membership change."""
        fs = self.random.choice(self.filesystems)
        for _ in range(self.random.randint(1, 2)):
            _refuse(self)
        self.begin_change(fs)
        self.walk(self.random.choice((8, 16, 32)))
        self.burst()
        if self.chance(0.6):
            for n in range(1, self.size + 1):
                self.fault("obey", n)


EPISODES: tuple[Callable[[EpisodeGenerator], None], ...] = (
    EpisodeGenerator.storm,
    EpisodeGenerator.storm,
    EpisodeGenerator.change,
    EpisodeGenerator.change,
    EpisodeGenerator.recovery,
    EpisodeGenerator.lose_last_message,
    EpisodeGenerator.respawn,
    EpisodeGenerator.reboot,
    EpisodeGenerator.majorities,
    EpisodeGenerator.halves,
    EpisodeGenerator.stall,
    EpisodeGenerator.refuse_kernel_calls,
)


def _refuse(p: EpisodeGenerator) -> None:
    call = p.random.choice(CALLS)
    name = f"n{p.random.randint(1, p.size)}" if "REGION" not in call else ""
    p.fault("refuse", p.somebody(), call, name, p.random.choice(ERRNOS.get(call, (ENOMEM, EIO))))


def _power_off(p: EpisodeGenerator) -> None:
    n = p.somebody()
    p.fault("power off", n, p.lost_senders(n))


def _repair(p: EpisodeGenerator) -> None:
    p.repair()


def _engine_crash(p: EpisodeGenerator) -> None:
    n = p.somebody()
    p.fault("engine crash", n, p.lost_senders(n))


def _hang(p: EpisodeGenerator) -> None:
    n = p.somebody()
    p.fault("hang", n, p.lost_senders(n))


def _fast_restart(p: EpisodeGenerator) -> None:
    n = p.somebody()
    p.fault("fast restart", n, p.chance(0.5), p.lost_senders(n))


def _client_dies(p: EpisodeGenerator) -> None:
    nodes = [n.number for n in p.cluster.nodes.values() if n.clients]
    p.fault("client dies", p.random.choice(nodes) if nodes else p.somebody(), p.random.randrange(4), p.chance(0.5))


FAULT_KINDS: dict[str, Callable[[EpisodeGenerator], object]] = {
    "mount": lambda p: p.fault("mount", p.somebody(), p.random.choice(p.filesystems), p.chance(0.2)),
    "umount": lambda p: p.fault("umount", p.somebody(), p.random.choice(p.filesystems), p.chance(0.3)),
    "client dies": _client_dies,
    "stranger": lambda p: p.fault("stranger", p.somebody(), p.random.choice(p.filesystems), p.random.randrange(8)),
    "garbage": lambda p: p.fault("garbage", p.somebody()),
    "fence": lambda p: p.fault("fence", p.random.randrange(8)),
    "fence fails": lambda p: p.fault("fence fails", p.random.randrange(8)),
    "fence never": lambda p: p.fault("fence never", p.somebody()),
    "lie": lambda p: p.fault("lie", p.random.randrange(8)) if p.chance(0.3) else None,
    "acknowledge": lambda p: p.fault("acknowledge", p.somebody(), p.somebody(), p.chance(0.85)),
    "time": lambda p: p.pass_time(p.random.choice((1.0, 10.0, 1000.0))),
    "repair": _repair,
    "power off": _power_off,
    "kill": lambda p: p.fault("kill", p.somebody(), p.random.choice((O2CB, OCFS2))),
    "pause": lambda p: p.fault("pause", p.somebody(), p.random.choice((O2CB, OCFS2))),
    "signal": lambda p: p.fault("signal", p.somebody(), p.random.choice((O2CB, OCFS2)), p.random.choice(SIGNALS)),
    "cut": lambda p: p.fault("cut", p.some(), p.lost_senders()),
    "heal": lambda p: p.fault("heal"),
    "engine crash": _engine_crash,
    "engine stop": lambda p: p.fault("engine stop", p.somebody()),
    "engine asks": lambda p: p.fault("engine asks", p.somebody()),
    "fast restart": _fast_restart,
    "hang": _hang,
    "refuse": _refuse,
    "obey": lambda p: p.fault("obey", p.somebody()),
    "busy": lambda p: p.fault("busy", p.somebody(), p.random.choice(p.filesystems)),
    "readdress": lambda p: p.fault("readdress", p.somebody(), p.address()) if p.chance(0.5) else None,
}
"""The faults that a burst is made of."""
