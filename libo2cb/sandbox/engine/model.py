"""A pure model of corosync's virtual synchrony for a whole cluster, used by the sandbox, simulation and state search.

Each node runs an *engine*, its simulated corosync. Engines that can reach each other form a *ring*. A ring's sequence
number is greater than that of every earlier ring of its members, even across restarts. Its representative, the lowest
member, distinguishes the rings of two partitions. Nodes that enter a new ring from the same old ring stay *together*.
All others see each other as having left or joined, or both in one event.

A *listener* is a process on a node. It can subscribe to two *streams*: membership, and the *channel*, the CPG group
named after the listener. Events wait in one queue per (node, listener, stream) until the caller delivers them, so the
caller controls the skew between streams and the model needs no clock. Each queue keeps the engine's order, and messages
are totally ordered within a ring.

Delivery is *agreed*, as in corosync: a sender may receive its own message before any other node has it. So when a ring
breaks up, the nodes that stay together may never get a departed node's last messages, provided that none of them has
read those or any later one (`unreceived`). The sender keeps its own copy. Later messages from other departed nodes are
then lost too, because no survivor can fill the gap before them. The exit of a process is part of that order, so no
message before it is lost.

All operations modify the object in place. An invalid operation raises ModelError and changes nothing.
"""

from collections.abc import Collection, Iterable

from libo2cb.engine.port import (
    ChannelDown,
    ConfiguredNode,
    EngineDown,
    Members,
    Reason,
    ShutdownAsked,
)
from libo2cb.sandbox.engine.switchboard import Switchboard
from libo2cb.sandbox.engine.values import (
    Activity,
    Engine,
    Event,
    Key,
    ModelError,
    Port,
    Question,
    QueuedEvent,
    ShutdownVerdict,
    Stream,
)
from protocol.frozen import replace
from protocol.identity import Ring

__all__ = [
    "Activity",
    "Cluster",
    "Engine",
    "Event",
    "Key",
    "ModelError",
    "Port",
    "Question",
    "QueuedEvent",
    "ShutdownVerdict",
    "Stream",
]

SEQUENCE_STEP = 4  # as in corosync; any positive step would do


class Cluster(Switchboard):
    """The simulated corosync instances of a cluster.

    Args:
        nodes: the nodelist; numbers and names are unique.
        two_node: with exactly two nodes configured, one alone has quorum once it has seen both.

    Attributes:
        nodes: the nodelist, sorted by number.
        engines: by node number; includes nodes that have been removed from the nodelist and may still run.
        ports: the event queues.
    """

    def __init__(self, nodes: Iterable[ConfiguredNode], *, name: str = "sandbox", two_node: bool = False) -> None:
        self.name = name
        self.two_node = two_node
        self.nodes = _checked(nodes)
        self.engines = {n.number: Engine() for n in self.nodes}
        self.ports: dict[Key, Port] = {}

    def copy(self) -> "Cluster":
        """Return an independent copy. This is cheap because all values are immutable."""
        other = Cluster((), name=self.name, two_node=self.two_node)
        other.nodes, other.engines, other.ports = self.nodes, dict(self.engines), dict(self.ports)
        return other

    def key(self) -> tuple[object, ...]:
        """Return a hashable value that is equal for equal states."""
        return (self.name, self.two_node, self.nodes, *sorted(self.engines.items()), *sorted(self.ports.items()))

    def pending(self) -> list[Key]:
        """Return the sorted keys of the queues that have events to deliver."""
        return sorted(k for k, p in self.ports.items() if p.queue)

    def deliver(self, node: int, listener: str, stream: Stream) -> Event:
        """Pop and return a queue's next event, which counts as delivered to the listener."""
        key = Key(node, listener, stream)
        port = self._port(key)
        if not port.queue:
            raise ModelError(f"no event is queued for {listener}.{stream} on node {node}")
        first, engine = port.queue[0], self._engine(node)
        self.ports[key] = replace(port, queue=port.queue[1:])
        if first.ring and first.ring == engine.ring:
            self.engines[node] = replace(engine, heard=max(engine.heard, first.place))
        return first.event

    # Nodelist.

    def configure(self, nodes: Iterable[ConfiguredNode]) -> None:
        """Load a new nodelist on all nodes at once.

        If a node is removed while its engine runs, the others see it fail. The node itself receives only the new
        nodelist, and keeps its last ring and quorum (measured on corosync). If it is added again, it finds itself
        alone and rejoins the others at the next merge().
        """
        self.nodes = _checked(nodes)
        here = {n.number for n in self.nodes}
        for number in here - self.engines.keys():
            self.engines[number] = Engine()
        for number, engine in list(self.engines.items()):
            if engine.state is Activity.UP:
                self._reread(number)
        for ring in self._rings():
            self._split(ring)
        self._recount()

    def add_node(self, node: ConfiguredNode) -> None:
        """Add a node to the nodelist."""
        self.configure((*self.nodes, node))

    def remove_node(self, node: int) -> None:
        """Remove a node from the nodelist."""
        self.configured(node)
        self.configure(n for n in self.nodes if n.number != node)

    def readdress(self, node: int, address: str) -> None:
        """Change a node's address in the nodelist."""
        changed = replace(self.configured(node), address=address)
        self.configure(changed if n.number == node else n for n in self.nodes)

    def configured(self, node: int) -> ConfiguredNode:
        """Return the nodelist entry with this number."""
        for n in self.nodes:
            if n.number == node:
                return n
        raise ModelError(f"no node {node} is configured")

    # Engines.

    def start_engine(self, node: int, *, singleton: bool = True, merge: bool = True) -> None:
        """Start an engine. The node's waiting listeners attach immediately.

        Args:
            singleton: form a first ring alone, as corosync does; listeners attach in that ring.
            merge: then join the other nodes of its partition, instead of waiting for merge().
        """
        self.configured(node)
        self._need(node, Activity.DOWN)
        self._boot(node, singleton=singleton, merge=merge)

    def fast_restart(self, node: int, *, singleton: bool = True, unreceived: Collection[int] = ()) -> None:
        """Restart an engine before the others notice. They get a single membership event, with the same members."""
        self._need(node, Activity.UP)
        self._lose_ports(node, "the engine died")
        self.engines[node] = self.engines[node].off()
        self._boot(node, singleton=singleton, merge=True, unreceived=unreceived)

    def crash(self, node: int, *, unreceived: Collection[int] = ()) -> None:
        """Kill an engine. The node's processes keep running and lose their connections to it."""
        engine = self._need(node, Activity.UP, Activity.HUNG, Activity.STOPPING)
        if engine.state is not Activity.STOPPING:
            self._lose_ports(node, "the engine died")
        self._end(node, unreceived)

    def power_off(self, node: int, *, unreceived: Collection[int] = ()) -> None:
        """Power off a node, ending its engine and listeners at once. Does nothing if it is already off."""
        state = self._engine(node).state
        self.ports = {k: p for k, p in self.ports.items() if k.node != node}
        if state is not Activity.DOWN:
            self._end(node, unreceived)

    def begin_stop(self, node: int) -> None:
        """Begin a clean stop: the CPG groups get PROCDOWN while the node is still a member."""
        self._need(node, Activity.UP)
        waiting = {k: p for k, p in self.ports.items() if k.node == node}
        for key in self._ports(node, Stream.CHANNEL):
            self._gone(key, Reason.PROCDOWN)
        self.ports.update(waiting)
        self._lose_ports(node, "the engine was stopped")
        self.engines[node] = replace(self.engines[node], state=Activity.STOPPING, question=None)

    def finish_stop(self, node: int) -> None:
        """Finish a clean stop: the membership changes, and the CPG groups get only the new ring."""
        self._need(node, Activity.STOPPING)
        self._end(node, ())

    def stop_engine(self, node: int) -> None:
        """Stop an engine cleanly: `begin_stop`, then `finish_stop`."""
        self.begin_stop(node)
        self.finish_stop(node)

    def hang(self, node: int, *, unreceived: Collection[int] = ()) -> None:
        """Pause an engine for so long that the others see it fail. It produces no more events and notices nothing."""
        engine = self._need(node, Activity.UP)
        self.engines[node] = replace(engine, state=Activity.HUNG)
        self._split(engine.ring, unreceived)

    def resume(
        self, node: int, *, singleton: bool = True, merge: bool = True, unreceived: Collection[int] = ()
    ) -> None:
        """Resume a hung engine. It sees all others leave, with or without a singleton ring, and then rejoin.

        First it sends what its processes multicast during the hang, in the ring that it still believes it is in. They
        receive their own messages as if nothing had happened, and no other node ever does (measured on corosync).
        """
        engine = self._need(node, Activity.HUNG)
        self.engines[node] = replace(engine, state=Activity.UP)
        self._multicast_held(node)
        if engine.configuration != self.nodes:
            self._reread(node)
        if singleton and engine.members != (node,):
            self._form((node,), unreceived)
        if merge:
            self.merge(unreceived=unreceived)
        self._attach(node)

    def cut(self, groups: Iterable[Iterable[int]], *, unreceived: Collection[int] = ()) -> None:
        """Partition the network into these groups. Nodes in no group form one more partition."""
        parts = [tuple(g) for g in groups]
        named = [n for g in parts for n in g]
        for n in named:
            self._engine(n)
        if len(set(named)) != len(named):
            raise ModelError("a node can be on only one side of a partition")
        sides = {n: i for i, g in enumerate(parts, 1) for n in g}
        for n, engine in self.engines.items():
            self.engines[n] = replace(engine, side=sides.get(n, 0))
        for ring in self._rings():
            self._split(ring, unreceived)
        self.merge()

    def heal(self) -> None:
        """End the network partition."""
        self.cut(())

    def merge(self, *, unreceived: Collection[int] = ()) -> None:
        """Form one ring in each partition, unless it has one already."""
        for side in sorted({e.side for e in self.engines.values()}):
            self._meet(tuple(n for n in self._running() if self.engines[n].side == side), unreceived)

    def evict(self, node: int, target: int) -> None:
        """Evict `target` at the request of a process on `node`: the target's engine exits if the request reaches it.

        The target may be the node itself. The request has no effect if the target is unknown or in another ring.
        """
        by, engine = self._engine(node), self.engines.get(target, Engine())
        if by.state is engine.state is Activity.UP and by.ring == engine.ring:
            self.crash(target)

    # Listeners.

    def listen(self, node: int, listener: str, pid: int = 0) -> None:
        """Subscribe a process to membership events."""
        self._open(Key(node, listener, Stream.MEMBERSHIP), Port(pid), EngineDown("the engine is not running"))

    def join(self, node: int, listener: str, pid: int, *, ring_first: bool = False) -> None:
        """Join a process to the CPG group of its name. With `ring_first`, the ring event precedes its own join."""
        port = Port(pid, ring_first=ring_first)
        self._open(Key(node, listener, Stream.CHANNEL), port, ChannelDown("the engine is not running"))

    def leave(self, node: int, listener: str) -> None:
        """Remove a process from its CPG group with a clean leave."""
        key = Key(node, listener, Stream.CHANNEL)
        self._port(key)
        self._gone(key, Reason.LEAVE)

    def disconnect(self, node: int, listener: str, stream: Stream) -> None:
        """Disconnect one stream, as if the process had exited."""
        key = Key(node, listener, stream)
        self._port(key)
        if stream is Stream.CHANNEL:
            self._gone(key, Reason.PROCDOWN)
            return
        del self.ports[key]
        engine = self._engine(node)
        if engine.question:
            heard = replace(engine.question, silent=engine.question.silent - {listener})
            self.engines[node] = replace(engine, question=heard)

    def process_died(self, node: int, listener: str) -> None:
        """Disconnect both streams of a process."""
        keys = [k for k in self.ports if k.node == node and k.listener == listener]
        if not keys:
            raise ModelError(f"no {listener} listens on node {node}")
        for key in sorted(keys):
            self.disconnect(*key)

    def send(self, node: int, listener: str, payload: bytes) -> None:
        """Multicast to the listener's CPG group. Lost if the engine is down, queued while it hangs (see `resume`)."""
        key = Key(node, listener, Stream.CHANNEL)
        port, engine = self._port(key), self._engine(node)
        if engine.state is Activity.HUNG and port.attached:
            self.ports[key] = replace(port, outbox=(*port.outbox, payload))
        elif engine.state is Activity.UP:
            self._multicast(key, payload)

    # Shutdown requests.

    def ask_shutdown(self, node: int) -> int:
        """Ask all membership listeners of a node whether its engine may shut down. Returns the request's number."""
        engine = self._need(node, Activity.UP)
        if engine.question:
            raise ModelError(f"node {node} has an open shutdown request")
        keys = self._ports(node, Stream.MEMBERSHIP)
        number = engine.asked + 1
        question = Question(number, frozenset(k.listener for k in keys))
        self.engines[node] = replace(engine, question=question, asked=number)
        for key in keys:
            self._queue(key, QueuedEvent(ShutdownAsked(number)))
        return number

    def answer_shutdown(self, node: int, listener: str, question: int, *, allow: bool, reason: str = "") -> None:
        """Record an answer. A late, duplicate or unsolicited answer is ignored."""
        engine = self._engine(node)
        asked = engine.question
        if not asked or asked.number != question or listener not in asked.silent:
            return
        vetoes = asked.vetoes if allow else (*asked.vetoes, (listener, reason))
        heard = Question(question, asked.silent - {listener}, vetoes)
        self.engines[node] = replace(engine, question=heard)

    def question(self, node: int) -> Question | None:
        """Return the open shutdown request with the answers so far, if there is one."""
        return self._engine(node).question

    def close_question(self, node: int) -> Question:
        """Close the shutdown request and return it. A missing answer counts as a veto. Does not stop the engine."""
        engine = self._engine(node)
        if not engine.question:
            raise ModelError(f"node {node} has no open shutdown request")
        self.engines[node] = replace(engine, question=None)
        asked = engine.question
        silence = tuple((who, "no answer") for who in sorted(asked.silent))
        return replace(asked, vetoes=asked.vetoes + silence)

    # Rings.

    def _boot(self, node: int, *, singleton: bool, merge: bool, unreceived: Collection[int] = ()) -> None:
        self.engines[node] = replace(self.engines[node], state=Activity.UP, configuration=self.nodes)
        if singleton or not merge:
            self._form((node,))
            self._attach(node)
        if merge:
            self.merge(unreceived=unreceived)
        self._attach(node)

    def _end(self, node: int, unreceived: Collection[int]) -> None:
        ring = self.engines[node].ring
        self.engines[node] = self.engines[node].off()
        self._split(ring, unreceived)

    def _running(self) -> list[int]:
        """Return the configured nodes whose engines take part in rings."""
        here = (n.number for n in self.nodes)
        return [n for n in here if self.engines[n].state in (Activity.UP, Activity.STOPPING)]

    def _rings(self) -> list[Ring]:
        return sorted({e.ring for e in self.engines.values() if e.ring})

    def _split(self, ring: Ring | None, unreceived: Collection[int] = ()) -> None:
        """Form a new ring in each partition of a ring that has lost a member."""
        here = [n for n in self._running() if self.engines[n].ring == ring]
        for side in sorted({self.engines[n].side for n in here}):
            self._meet(tuple(n for n in here if self.engines[n].side == side), unreceived)

    def _meet(self, here: tuple[int, ...], unreceived: Collection[int] = ()) -> None:
        if any(self.engines[n].members != here or self.engines[n].ring != self.engines[here[0]].ring for n in here):
            self._form(here, unreceived)

    def _form(self, here: tuple[int, ...], unreceived: Collection[int] = ()) -> None:
        before = {n: self.engines[n] for n in here}
        ring = Ring(max(e.sequence for e in before.values()) + SEQUENCE_STEP, min(here))
        for old in {e.ring for e in before.values() if e.ring}:
            self._forget(old, [n for n in here if before[n].ring == old], unreceived)
        whole = {n.number for n in self.nodes} <= set(here)
        for n, was in before.items():
            seen_all = was.whole or whole
            self.engines[n] = replace(
                was, ring=ring, members=here, sequence=ring.sequence, whole=seen_all, spoken=0, heard=0
            )
        quorate = self._quorate(here)
        for n, was in before.items():
            self.engines[n] = replace(self.engines[n], quorate=quorate)
            together = {m for m in here if was.ring and before[m].ring == was.ring}
            joined = tuple(m for m in here if m not in together)
            left = tuple(m for m in was.members if m not in together)
            for key in self._ports(n, Stream.MEMBERSHIP):
                self._queue(key, QueuedEvent(Members(ring, quorate, here, joined, left)))
            for key in self._ports(n, Stream.CHANNEL):
                self._report_ring(key, ring, joined, left)

    def _quorate(self, here: Collection[int]) -> bool:
        if self._either_of_two:
            return any(self.engines[n].whole for n in here)
        return 2 * len(set(here) & {n.number for n in self.nodes}) > len(self.nodes)

    def _recount(self) -> None:
        """Report quorum changes caused by a new nodelist, without forming a new ring."""
        for n in self._running():
            engine = self.engines[n]
            if all(node.number in engine.members for node in self.nodes):  # this ends wait_for_all too
                engine = self.engines[n] = replace(engine, whole=True)
            quorate = self._quorate(engine.members)
            if engine.ring and quorate != engine.quorate:
                self.engines[n] = replace(engine, quorate=quorate)
                for key in self._ports(n, Stream.MEMBERSHIP):
                    self._queue(key, QueuedEvent(Members(engine.ring, quorate, engine.members, (), ())))


def _checked(nodes: Iterable[ConfiguredNode]) -> tuple[ConfiguredNode, ...]:
    result = tuple(sorted(nodes))
    for what, values in (("number", [n.number for n in result]), ("name", [n.name for n in result])):
        if len(set(values)) != len(values):
            raise ModelError(f"two configured nodes have the same {what}")
    return result
