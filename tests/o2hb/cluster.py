"""Nodes that run the engine's real Follower on the model of o2hb, with a control volume in memory.

Before each call of a follower to its volume or kernel, `HeartbeatCluster.interrupt` may let anything else happen.
`check_invariants` raises InvariantViolation if a node is disarmed while it has a lockspace, a healthy node is
removed, or two processes disagree on a record.
"""

from functools import lru_cache
from itertools import count

from libo2cb.engine.o2cb import record
from libo2cb.engine.o2cb.follower import KEEPER, Follower, Subscription
from libo2cb.engine.o2cb.requirements import O2cbSetup, Unusable
from libo2cb.engine.o2cb.roster import Roster, is_disarmed
from libo2cb.engine.o2cb.witness import Witness, observe
from libo2cb.engine.port import ChannelDown, ConfiguredNode, Delivered, EngineUp
from tests.o2hb.kernel import DEAD, Region

REGION = "A" * 32


class InvariantViolation(AssertionError):
    """A guarantee of the engine is violated."""


class Killed(BaseException):
    """The process was killed in the middle of a step."""


@lru_cache(maxsize=8)
def _decoded(target):
    return record.decode(target.split(" ", 4)[4])


class Volume:
    """The control volume. A node's changes are durable once it syncs, or another node takes the directory's lock."""

    def __init__(self):
        self.entries: dict[str, str] = {}
        self._durable: dict[str, str] = {}
        self._holder = 0

    def use(self, node):
        if node != self._holder:
            self.sync()
            self._holder = node
        return self.entries

    def sync(self):
        self._durable = dict(self.entries)

    def lose(self, node):
        if node == self._holder:
            self.entries = dict(self._durable)

    def newest(self):
        """The last record."""
        number = max((int(name) for name in self.entries if name.isdigit()), default=None)
        return record.Record(Roster()) if number is None else _decoded(self.entries[str(number)])


class Node:
    """One boot of a node."""

    def __init__(self, number, boot):
        self.number, self.boot = number, boot
        self.process: Process | None = None
        self.pinned = self.lockspace = self.troubled = False


class Process:
    """Both daemons in one process, which is also its follower's Machine and Directory.

    Attributes:
        events: of both ports.
        sleeping: it is in the middle of a step.
    """

    path = "the log"
    started = 0

    def __init__(self, cluster, node):
        self.cluster, self.node = cluster, node
        self.boot, self.pid = node.boot, next(cluster.ids)
        self.witness = Witness()
        self.events = []
        self.sleeping = False
        self.follower = Follower(self, port=21064, grace=240.0)
        self.keeper = self._subscribe(KEEPER, None)
        self.channel = self._subscribe("ocfs2_controld", next(cluster.ids))

    def _subscribe(self, name, serial):
        subscription = Subscription(name, self._on_event, serial)
        self.follower.subscribe(subscription)
        return subscription

    def _on_event(self, event):
        self.events.append(event)
        if isinstance(event, EngineUp):
            self.node.lockspace = self.cluster.mounts
        elif isinstance(event, Delivered):
            self.cluster.delivered.setdefault(self.channel, []).append(event.payload)
        elif isinstance(event, ChannelDown):
            self.cluster.delivered.setdefault(self.channel, [])

    def step(self):
        if self.keeper.ended and not self.keeper.closing:
            self.keeper = self._subscribe(KEEPER, None)
        if self.channel.ended:
            self.channel = self._subscribe("ocfs2_controld", next(self.cluster.ids))
        self.sleeping = True
        try:
            return self.follower.step()
        except Killed:
            return False
        finally:
            self.sleeping = False

    def _call(self):
        self.cluster.interrupt(self)
        if self.node.process is not self:
            raise Killed

    # Machine.

    def now(self):
        return self.cluster.region.now

    def new_id(self):
        return f"id{next(self.cluster.ids)}"

    def open(self):
        return self

    def setup(self):
        nodes = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in self.cluster.region.slots)
        return O2cbSetup("demo", self.node.number, nodes, frozenset({7777}), DEAD, 12)

    def live(self):
        self._call()
        heartbeat = self.cluster.region.beating.get(self.node.number)
        if heartbeat is None:
            raise Unusable("no heartbeat")
        return frozenset(heartbeat.live - self.cluster.blind.get(self.node.number, set()))

    def witnesses(self):
        self._call()
        return {REGION: self.witness}

    def last_log(self):
        return self.cluster.last_logs.get(self.node.number)

    def remember_log(self, log_id):
        self._call()
        self.cluster.last_logs[self.node.number] = log_id

    def pin(self):
        self._call()
        self.node.pinned = True

    def unpin(self):
        self._call()
        self.node.pinned = False

    def dlm_in_use(self):
        return self.node.lockspace

    def is_running(self, pid, _started):
        return pid == self.pid

    # Directory.

    def _entries(self):
        self._call()
        return self.cluster.volume.use(self.node.number)

    def create(self, links):
        if not (entries := self._entries()):
            entries.update(links)

    def names(self):
        return list(self._entries())

    def read_link(self, name):
        return self._entries().get(name)

    def link(self, name, target):
        return self._entries().setdefault(name, target) is target

    def remove(self, name):
        self._entries().pop(name, None)

    def sync(self):
        self._entries()
        self.cluster.volume.sync()

    def close(self):
        pass


class HeartbeatCluster:
    """The cluster. All nodes are off at first.

    Attributes:
        mounts: whether a node creates a lockspace as soon as its engine is up.
        blind: by node, the others whose heartbeat it does not see.
        last_logs: by node, what it keeps on its local disk.
        delivered: by channel subscription, the messages delivered to it.
    """

    def __init__(self, size):
        self.region, self.volume = Region(size), Volume()
        self.nodes: dict[int, Node] = {}
        self.ids = count(1)
        self.mounts = True
        self.blind: dict[int, set[int]] = {}
        self.last_logs: dict[int, str] = {}
        self.delivered: dict[Subscription, list[bytes]] = {}
        self.interrupt = lambda _process: None
        self._members: set[tuple[int, str]] = set()

    @classmethod
    def running(cls, size):
        """A cluster in which all nodes have a lockspace, and have seen each other's heartbeat."""
        cluster = cls(size)
        for number in cluster.region.slots:
            cluster.boot(number)
        cluster.wait(10)
        for number in cluster.nodes:
            cluster.start(number)
        cluster.wait(10)
        assert cluster.roster.members == tuple(cluster.nodes)
        return cluster

    @property
    def roster(self):
        return self.volume.newest().roster

    def boot(self, number):
        self.nodes[number] = Node(number, f"boot{next(self.ids)}")
        self.region.start(number)

    def can_start(self, number):
        """The control volume can be mounted only when the node and all members of its o2dlm domain see each other."""
        beating = self.region.beating
        return number in beating and all(n in beating[number].live and number in beating[n].live for n in beating)

    def start(self, number):
        self.nodes[number].process = Process(self, self.nodes[number])
        return self.nodes[number].process

    def kill(self, number):
        self.nodes[number].process = None

    def power_off(self, number):
        self.kill(number)
        del self.nodes[number]
        self.region.beating.pop(number, None)
        self.volume.lose(number)

    def delay(self, number, lands, completes):
        """Delay a node's next heartbeat write."""
        self.nodes[number].troubled = True
        self.region.beating[number].delay = lands, completes

    def stop_heartbeat(self, number, *, force=False, written=True):
        """Unmount the control volume; return whether the heartbeat stopped. With `force`, root removes the pin."""
        if self.nodes[number].pinned and not force:
            return False
        self.nodes[number].troubled = True
        self.region.stop(number, written=written)
        return True

    def send(self, number):
        """Multicast a new message."""
        message = b"%d" % next(self.ids)
        self.nodes[number].process.channel.outbox.append(message)
        return message

    def processes(self):
        return [node.process for node in self.nodes.values() if node.process is not None]

    def settle(self):
        """Let all processes that are awake work until none has anything to do."""
        while sum(self.step(process) for process in self.processes()):
            pass

    def step(self, process):
        if process.sleeping or process.node.process is not process:
            return False
        busy = process.step()
        self.check_invariants()
        return busy

    def wait(self, seconds):
        for _ in range(seconds):
            for number in self.region.tick():
                self.power_off(number)
            for each in self.processes():
                if not each.sleeping:
                    now = self.region.now
                    each.witness = observe(each.witness, each.node.number, self.region.slots, now, now)
            self.settle()

    def check_invariants(self):
        roster, writer = self.roster, self.region.beating.get(self.volume.newest().writer[0])
        for number, node in self.nodes.items():
            if node.lockspace and (is_disarmed(roster, number) or number not in roster.nodes):
                raise InvariantViolation(f"n{number} has a lockspace, and is not armed")
            healthy = node.lockspace and not node.troubled and not self.blind and writer and number in writer.live
            if healthy and (number, node.boot) in self._members and not roster.has_member(number, node.boot):
                raise InvariantViolation(f"n{number} is healthy, and was removed")
        self._members = {(number, roster.nodes[number].boot) for number in roster.members}

    def check_messages(self, observer):
        """Check that each process received a contiguous part of the messages of the observer, which never left."""
        everything = b" ".join((b"", *self.delivered.get(observer.channel, ()), b""))
        for messages in self.delivered.values():
            if messages and b" ".join((b"", *messages, b"")) not in everything:
                raise InvariantViolation(f"one process received {messages}, and another {everything}")
