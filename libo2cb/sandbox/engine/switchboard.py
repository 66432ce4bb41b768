"""The event queues of the corosync model, and the rules that route each event to them."""

from collections.abc import Collection

from libo2cb.engine.port import (
    ChannelDown,
    ChannelMember,
    ChannelMembers,
    ChannelRing,
    Configured,
    ConfiguredNode,
    Delivered,
    EngineDown,
    EngineUp,
    Members,
    Reason,
)
from libo2cb.sandbox.engine.values import Activity, Engine, Event, Key, ModelError, Port, QueuedEvent, Stream
from protocol.frozen import replace
from protocol.identity import Ring

TWO = 2


class Switchboard:
    """The queues of all listeners. Base class of Cluster, which adds the public operations.

    Attributes:
        two_node: with exactly two nodes configured, one alone has quorum once it has seen both.
        nodes: the nodelist, sorted by number.
        engines: by node number; includes nodes that have been removed from the nodelist.
        ports: the event queues.
    """

    name: str
    two_node: bool
    nodes: tuple[ConfiguredNode, ...]
    engines: dict[int, Engine]
    ports: dict[Key, Port]

    def _ports(self, node: int, stream: Stream) -> list[Key]:
        """Return a node's attached ports for one stream."""
        return sorted(k for k, p in self.ports.items() if k.node == node and k.stream is stream and p.attached)

    def _channel(self, listener: str, engine: Engine) -> list[Key]:
        """Return a CPG group's members in an engine's ring, except those on hung engines, which receive nothing."""
        keys = (Key(n, listener, Stream.CHANNEL) for n in engine.members if self._receives(n, engine.ring))
        return [k for k in keys if k in self.ports and self.ports[k].attached]

    def _receives(self, node: int, ring: Ring | None) -> bool:
        return self.engines[node].ring == ring and self.engines[node].state is not Activity.HUNG

    def _queue(self, key: Key, queued: QueuedEvent) -> None:
        port = self.ports[key]
        self.ports[key] = replace(port, queue=(*port.queue, queued))

    def _open(self, key: Key, port: Port, down: Event) -> None:
        engine = self._engine(key.node)
        if key in self.ports:
            raise ModelError(f"{key.listener} already has this stream on node {key.node}, as pid {self.ports[key].pid}")
        self.ports[key] = port
        if engine.state is Activity.UP:
            self._attach(key.node)
        elif engine.state is not Activity.HUNG:
            self._queue(key, QueuedEvent(down))

    def _attach(self, node: int) -> None:
        """Attach the ports that are waiting for this node's engine."""
        for key in sorted(k for k in self.ports if k.node == node):
            port, engine = self.ports[key], self.engines[node]
            if engine.ring is None:
                return
            if not port.attached:
                self.ports[key] = replace(port, attached=True)
                if key.stream is Stream.CHANNEL:
                    self._add_member(key, engine, engine.ring)
                else:
                    local = EngineUp(self.name, node, self.nodes, self._either_of_two)
                    members = Members(engine.ring, engine.quorate, engine.members, engine.members, ())
                    self._queue(key, QueuedEvent(local))
                    self._queue(key, QueuedEvent(members))

    def _multicast_held(self, node: int) -> None:
        """Send the messages that a node's processes multicast while its engine was hung."""
        for key in self._ports(node, Stream.CHANNEL):
            held = self.ports[key].outbox
            self.ports[key] = replace(self.ports[key], outbox=())
            for payload in held:
                self._multicast(key, payload)

    def _add_member(self, key: Key, engine: Engine, ring: Ring) -> None:
        ring_first = self.ports[key].ring_first
        me = ChannelMember(key.node, self.ports[key].pid)
        keys = self._channel(key.listener, engine)
        view = tuple(sorted(ChannelMember(k.node, self.ports[k].pid) for k in keys))
        seated = QueuedEvent(ChannelRing(ring, engine.members))
        if ring_first:
            self._queue(key, seated)
        for k in keys:
            self.ports[k] = replace(self.ports[k], view=view)
            self._queue(k, QueuedEvent(ChannelMembers(view, ((me, Reason.JOIN),), ())))
        if not ring_first:
            self._queue(key, seated)

    def _multicast(self, key: Key, payload: bytes) -> None:
        """Append a message to the total order of the sender's ring."""
        engine = self.engines[key.node]
        delivery = Delivered(ChannelMember(key.node, self.ports[key].pid), payload)
        place = engine.spoken + 1
        for n, other in self.engines.items():
            if other.ring == engine.ring:
                self.engines[n] = replace(other, spoken=place)
        for k in self._channel(key.listener, engine):
            self._queue(k, QueuedEvent(delivery, engine.ring, place))

    def _gone(self, key: Key, reason: Reason) -> None:
        """Remove a process and its port from the CPG group, and notify the remaining members."""
        port, engine = self.ports.pop(key), self.engines[key.node]
        if not port.attached or engine.state is not Activity.UP:
            return
        gone = ChannelMember(key.node, port.pid)
        for k in self._channel(key.listener, engine):
            view = tuple(m for m in self.ports[k].view if m != gone)
            self.ports[k] = replace(self.ports[k], view=view)
            self._queue(k, QueuedEvent(ChannelMembers(view, (), ((gone, reason),))))

    def _lose_ports(self, node: int, reason: str) -> None:
        """Detach the listeners of an engine that exits. Their undelivered events are lost, as with corosync."""
        for key in [k for k in self.ports if k.node == node]:
            down: Event = ChannelDown(reason) if key.stream is Stream.CHANNEL else EngineDown(reason)
            old = self.ports[key]
            self.ports[key] = Port(old.pid, queue=(QueuedEvent(down),), ring_first=old.ring_first)

    def _report_ring(self, key: Key, ring: Ring, joined: tuple[int, ...], left: tuple[int, ...]) -> None:
        """Report a new ring to one CPG member: the members that left, those that joined, and then the ring."""
        engine, port = self.engines[key.node], self.ports[key]
        gone = tuple((m, Reason.NODEDOWN) for m in port.view if m.node in left)
        stay = tuple(m for m in port.view if m.node not in left)
        new = tuple(
            (ChannelMember(k.node, self.ports[k].pid), Reason.NODEUP)
            for k in self._channel(key.listener, engine)
            if k.node in joined
        )
        view = tuple(sorted((*stay, *(m for m, _ in new))))
        self.ports[key] = replace(port, view=view)
        if gone:
            self._queue(key, QueuedEvent(ChannelMembers(stay, (), gone)))
        if new:
            self._queue(key, QueuedEvent(ChannelMembers(view, new, ())))
        self._queue(key, QueuedEvent(ChannelRing(ring, engine.members)))

    def _forget(self, ring: Ring, together: list[int], unreceived: Collection[int]) -> None:
        """Drop the queued messages that none of the nodes that stay together will ever receive."""
        keys = [k for k in self.ports if k.node in together and k.stream is Stream.CHANNEL]
        known = max(self.engines[n].heard for n in together)

        def from_departed(q: QueuedEvent) -> bool:
            event = q.event
            return (
                q.ring == ring
                and q.place > known
                and isinstance(event, Delivered)
                and event.sender.node not in together
            )

        holes = [
            q.place
            for k in keys
            for q in _after_last_exit(self.ports[k].queue, together)
            if from_departed(q) and isinstance(q.event, Delivered) and q.event.sender.node in unreceived
        ]
        if not holes:
            return
        for k in keys:
            kept = tuple(q for q in self.ports[k].queue if not (from_departed(q) and q.place >= min(holes)))
            self.ports[k] = replace(self.ports[k], queue=kept)

    def _reread(self, node: int) -> None:
        self.engines[node] = replace(self.engines[node], configuration=self.nodes)
        for key in self._ports(node, Stream.MEMBERSHIP):
            self._queue(key, QueuedEvent(Configured(self.nodes, self._either_of_two)))

    @property
    def _either_of_two(self) -> bool:
        return self.two_node and len(self.nodes) == TWO

    def _engine(self, node: int) -> Engine:
        if node not in self.engines:
            raise ModelError(f"there is no node {node}")
        return self.engines[node]

    def _need(self, node: int, *states: Activity) -> Engine:
        engine = self._engine(node)
        if engine.state not in states:
            raise ModelError(f"corosync on node {node} is {engine.state}, not {' or '.join(states)}")
        return engine

    def _port(self, key: Key) -> Port:
        if key not in self.ports:
            raise ModelError(f"no {key.listener} has {key.stream} on node {key.node}")
        return self.ports[key]


def _after_last_exit(queue: tuple[QueuedEvent, ...], together: list[int]) -> tuple[QueuedEvent, ...]:
    """Return the events that follow the last exit of a departed node's process. Only those can be lost.

    That node's corosync multicasts the exit like a message, so whoever gets it has all that came before.
    """
    for at in reversed(range(len(queue))):
        event = queue[at].event
        left = event.left if isinstance(event, ChannelMembers) else ()
        if any(member.node not in together and why is not Reason.NODEDOWN for member, why in left):
            return queue[at + 1 :]
    return queue
