"""The machines of a simulated cluster: nodes with their kernels, daemons, clients and mounts.

A daemon performs all actions of a step at once, unless `careful` is set. Then each action is a separate choice, and the
daemon can be killed between any two.
"""

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from functools import lru_cache

from libo2cb.engine.port import ConfiguredNode, Members
from libo2cb.events import Log
from libo2cb.kernel.o2cb.port import NodeEntry
from libo2cb.sandbox.engine.model import Activity, Cluster, QueuedEvent, Stream
from libo2cb.status.setup import DEFAULT_SETUP, Setup
from o2cb_controld import actions as o2do
from o2cb_controld import controller as o2cb_controller
from o2cb_controld import events as o2ev
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import State as O2State
from ocfs2_controld import controller as ocfs2_controller
from ocfs2_controld.core import actions as ocdo
from ocfs2_controld.core import events as ocev
from ocfs2_controld.core.fencing import NO_HANDOVER, Handover
from ocfs2_controld.core.settings import FencingKind, Settings
from ocfs2_controld.core.state import State as OcState
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.fence import handover
from protocol import ordering
from protocol.blocks import decode
from protocol.blocks import encode as blocks_of
from protocol.client import Fence, Mount, MountResult, Unmount
from protocol.frozen import FrozenMap, replace
from protocol.group import Assembler, Envelope, ViewMember
from protocol.handshake import GROUP, PROTOCOL, Version, standard
from protocol.identity import Life
from tests.cluster.kernel import KernelModel
from tests.invariants.history import Client as Mounts
from tests.invariants.history import Engine, Kernel, Process
from tests.support.settings import settings_for

CLUSTER, PORT, PROGRAM = "demo", 7777, "0.1.0"
KEPT = 1000
"""How many decoded envelopes are cached."""
O2CB, OCFS2 = "o2cb_controld", "ocfs2_controld"


@lru_cache
def uuid(fs: str) -> str:
    """The UUID of a filesystem that transcripts call F, G, ..."""
    return (fs.encode().hex().upper() * 32)[:32]


@lru_cache
def short(fs: str) -> str:
    """The short name of the filesystem with this UUID."""
    return next((name for name in "FGHIJ" if uuid(name) == fs), fs[:8])


@dataclass
class Client:
    """A client on its connection."""

    node: int
    fs: str
    service: str
    mounts: bool = True
    hold: bool = False
    answered: list[int] = field(default_factory=list)
    mounted: bool = False


@dataclass
class SimNode:
    """One node: its kernel, its mounts, its daemons."""

    number: int
    name: str
    power: bool = False
    boots: int = 0
    kernel: KernelModel = field(default_factory=KernelModel)
    mounts: dict[str, list[str]] = field(default_factory=dict)
    busy: set[str] = field(default_factory=set)
    refs: dict[str, int] = field(default_factory=dict)
    tools: dict[str, tuple[ocev.Tool, ...]] = field(default_factory=dict)
    o2cb: O2State | None = None
    o2cb_todo: deque[o2do.Action] = field(default_factory=deque)
    ocfs2: OcState | None = None
    ocfs2_todo: deque[ocdo.Action] = field(default_factory=deque)
    ocfs2_inbox: list[ocev.Event] = field(default_factory=list)
    ocfs2_pid: int = 0
    handover: Handover = NO_HANDOVER
    restarted: bool = False
    has_lost_handover: bool = False
    paused: set[str] = field(default_factory=set)
    o2cb_inbox: list[o2ev.ControllerEvent] = field(default_factory=list)
    connection: int = 0
    """The connection between the daemons. Negative: o2cb_controld has died, and ocfs2_controld has not read EOF yet."""
    to_o2cb: deque[ordering.OrderingMessage] = field(default_factory=deque)
    to_ocfs2: deque[tuple[ordering.OrderingMessage, int | None]] = field(default_factory=deque)
    clients: dict[int, Client] = field(default_factory=dict)
    assemblers: dict[ViewMember, Assembler] = field(default_factory=dict)
    reading: int | None = None
    refusals: dict[tuple[str, str, str], int] = field(default_factory=dict)

    @property
    def boot(self) -> str:
        """The current boot id."""
        return f"boot{self.boots}"

    # What the invariant checks read.

    @property
    def life(self) -> Life | None:
        """Its current boot; None while it is off."""
        return Life(self.number, self.boot) if self.power else None

    @property
    def in_use(self) -> bool:
        """Whether a filesystem is mounted here, or a region exists."""
        return bool(self.kernel.regions) or any(self.mounts.values())

    def writes(self, fs: str) -> bool:
        """Whether it has the filesystem of this UUID mounted."""
        return any(points and uuid(name) == fs for name, points in self.mounts.items())

    def linked(self, fs: str) -> dict[int, str]:
        """The node numbers that it links in this filesystem, each with the address in its kernel."""
        names = {name for region, name in self.kernel.links if region == fs}
        return {n.number: n.address for n in self.kernel.nodes if n.name in names}

    def standing(self, number: int) -> NodeEntry | None:
        """The directory that has this number in its kernel."""
        return next((n for n in self.kernel.nodes if n.number == number), None)


Choice = tuple[str, ...]


class Machines:
    """The cluster's machines.

    Args:
        size: number of nodes, named n1, n2, ...
        fencing: how failed nodes are fenced.
        narrate: called with each line of the transcript.
        careful: perform actions one by one.
        two_node: either of two nodes has quorum alone.
        setup: determines the commands that advice names.
    """

    driver = "sandbox"
    booted = KernelModel()
    """The kernel of a node that has just booted."""
    without_device: frozenset[int] = frozenset()
    """The nodes that cannot reach the fence device, so that all their calls fail."""

    def __init__(
        self,
        size: int,
        *,
        fencing: FencingKind = FencingKind.AUTOMATIC,
        narrate: Callable[[str], None] = lambda _: None,
        careful: bool = False,
        two_node: bool = False,
        setup: Setup = DEFAULT_SETUP,
    ) -> None:
        self.configuration = [ConfiguredNode(i, f"n{i}", f"10.0.0.{10 + i}") for i in range(1, size + 1)]
        self.engine = Cluster(self.configuration, name=CLUSTER, two_node=two_node)
        self.nodes = {i: SimNode(i, f"n{i}", kernel=self.booted) for i in range(1, size + 1)}
        self.fencing = fencing
        self.setup = setup
        self.narrate = narrate
        self.careful = careful
        self.now = 0.0
        self.fences: list[tuple[int, int]] = []
        self.held: set[str] = set()
        self.serial = 0
        self.pids = 100
        self.connections = 0
        self.manual_fences = False
        self.hands_over = self.keeps_record = True
        self.grace = 30.0
        self.join_delay = 0.0
        self.restart = 0.0
        self.reconnect: dict[int, float] = {}
        self.fence_delay = 0.0
        self.call_seconds = 0.0
        self.mount_seconds = 300.0
        self.join_seconds = 10.0
        self.report_after = 5.0
        self.stagger = 0.0  # most scenarios let no time pass
        self.ports: dict[int, int] = {}
        self.versions: dict[int, Version] = {}
        self.lock_protocols: dict[int, str] = {}
        self._decoded: dict[bytes, Envelope] = {}
        self._whole: set[bytes] = set()

    def fact(self, node: int, kind: Kernel | Engine | Process | Mounts, /, **fields: object) -> None:
        """Hook for events that the invariant checkers need; does nothing here."""

    # Power and processes.

    def power_on(self, number: int, *, singleton: bool = False) -> None:
        """Boot a node: its engine and both daemons."""
        node = self.nodes[number]
        node.power = True
        node.boots += 1
        address = self.engine.configured(number).address
        self.fact(number, Engine.BOOTED, number=number, boot=node.boot, address=address)
        self.engine.start_engine(number, singleton=singleton)
        self.start_o2cb(number)
        self.start_ocfs2(number)

    def power_off(self, number: int, *, unreceived: Iterable[int] = ()) -> None:
        """Cut a node's power."""
        node = self.nodes[number]
        if not node.power:
            return
        node.power = False
        self.fact(number, Engine.DIED, cause="its power is off")
        self.engine.power_off(number, unreceived=tuple(unreceived))
        self.nodes[number] = SimNode(
            number, node.name, boots=node.boots, kernel=self.booted, handover=self._record_of(node)
        )

    def lower_votes(self, number: int) -> bool:
        """An operator lowers the expected votes so that this node's ring has quorum. Return whether it had none."""
        engine = self.engine.engines[number]
        if engine.state is not Activity.UP or engine.quorate:
            return False
        for n in engine.members:
            self.engine.engines[n] = replace(self.engine.engines[n], quorate=True)
            for key in self.engine._ports(n, Stream.MEMBERSHIP):
                self.engine._queue(key, QueuedEvent(Members(engine.ring, True, engine.members, (), ())))
        return True

    def fence_now(self, number: int, target: int) -> None:
        """An operator runs `ocfs2_ctl fence now`."""
        self.connections += 1
        self.nodes[number].clients[self.connections] = Client(number, "the operator", "", mounts=False, mounted=True)
        peer = ocev.Peer(1000 + self.connections, 0, float(self.connections), "ocfs2_ctl", True)
        request = ocev.ClientRequest(self.connections, Fence(f"n{target}"))
        self.ocfs2(number, ocev.ClientOpened(self.connections, peer), request)

    def acknowledge(self, number: int, target: int) -> None:
        """An operator runs `dlm_tool fence_ack`, which takes a node id."""
        self.ocfs2(number, ocev.Acknowledged(target, 0))

    def evict(self, number: int, target: int) -> None:
        """One node asks corosync to evict another."""
        self.engine.evict(number, target)

    def start_o2cb(self, number: int) -> None:
        """Start o2cb_controld."""
        node = self.nodes[number]
        node.o2cb = O2State(
            driver=self.driver,
            port=self.ports.get(number, PORT),
            report_after=self.report_after,
            entry_boots=DRIVERS[self.driver].initial_entry_boots(),
        )
        pid = self._pid(number, O2CB)
        self.fact(number, Process.STARTED, daemon=O2CB, pid=pid, incarnation=f"i{pid}", boot=node.boot)
        self.engine.listen(number, O2CB, pid)

    def start_ocfs2(self, number: int) -> None:
        """Start ocfs2_controld: it reads mount table and kernel before anything else."""
        node = self.nodes[number]
        node.ocfs2_pid = self._pid(number, OCFS2)
        settings = settings_for(
            boot=node.boot,
            incarnation=f"i{node.ocfs2_pid}",
            pid=node.ocfs2_pid,
            port=self.ports.get(number, PORT),
            blocks=self.blocks(number),
            fencing=self.fencing,
            grace_seconds=self.grace,
            join_delay_seconds=self.join_delay,
            restart_seconds=self.restart,
            reconnect_seconds=self.reconnect.get(number, 0.0),
            fence_delay_seconds=self.fence_delay,
            fence_call_seconds=self.call_seconds,
            mount_seconds=self.mount_seconds,
            setup=self.setup,
            driver=DLM if self.driver == "dlm" else LINKS,
            join_seconds=self.join_seconds,
            stagger_seconds=self.stagger,
            report_after=self.report_after,
        )
        node.ocfs2 = self._begin(node, settings)
        names = {"daemon": OCFS2, "incarnation": settings.incarnation, "boot": node.boot}
        self.fact(number, Process.STARTED, pid=node.ocfs2_pid, **names)
        self.ocfs2(number, self._mount_table(node), *self._found(node))
        self.engine.listen(number, OCFS2, node.ocfs2_pid)
        self.engine.join(number, OCFS2, node.ocfs2_pid)

    def _begin(self, node: SimNode, settings: Settings) -> OcState:
        return ocfs2_controller.begin(settings, replace(node.handover, calls=self._running_calls(node)))

    def _running_calls(self, node: SimNode) -> frozenset[int]:
        """The targets of this node's fence calls, as their locks show them to a daemon that has not begun them."""
        return frozenset(target for actor, target in self.fences if actor == node.number and node.restarted)

    def _report_ended_calls(self, number: int) -> None:
        node = self.nodes[number]
        if node.ocfs2 is not None and (ended := node.ocfs2.fencing.calls.inherited - self._running_calls(node)):
            self.ocfs2(number, *map(ocev.InheritedCallEnded, sorted(ended)))

    def _handover_of(self, node: SimNode) -> Handover:
        return handover.leave(node.ocfs2)

    def _record_of(self, node: SimNode) -> Handover:
        """What the node has on its local disk."""
        if not self.keeps_record:
            return NO_HANDOVER
        return handover.for_next_boot(node.handover if node.ocfs2 is None else self._handover_of(node))

    def _found(self, node: SimNode) -> list[ocev.Event]:
        """The kernel state that a starting daemon reads."""
        regions: dict[str, tuple[int, ...]] = {}
        for region in node.kernel.regions:
            linked = [n for r, n in node.kernel.links if r == region]
            numbers = [n.number for n in node.kernel.nodes if n.name in linked]
            regions[region] = tuple(sorted(numbers))
        own = next((n.identity for n in node.kernel.nodes if n.local and n.complete), None)
        found = ocev.KernelFound(FrozenMap(regions), own, manual_refs=FrozenMap(node.refs), tools=FrozenMap(node.tools))
        return [found]

    def blocks(self, number: int) -> bytes:
        """The handshake blocks of a node's daemon, for the version that it runs."""
        locks = self.lock_protocols.get(number, "")
        ours = decode(standard(self.ports.get(number, PORT), PROGRAM, locks).blocks())
        version = self.versions.get(number)
        return blocks_of(ours if version is None else ours | dict.fromkeys((PROTOCOL, GROUP), bytes(version)))

    def kill_o2cb(self, number: int) -> None:
        """SIGKILL: what it has sent stays readable, and its descriptors are closed."""
        node = self.nodes[number]
        node.o2cb = None
        self.fact(number, Process.KILLED, daemon=O2CB)
        node.paused.discard(O2CB)
        node.o2cb_inbox.clear()
        node.o2cb_todo.clear()
        node.kernel = node.kernel.close_all("o2cb")
        node.to_o2cb.clear()
        self.engine.process_died(number, O2CB)

    def kill_ocfs2(self, number: int) -> None:
        """SIGKILL: its descriptors are closed, including those still in its socket, and its clients see EOF."""
        node = self.nodes[number]
        if node.ocfs2 is not None:
            node.restarted = True
            node.has_lost_handover |= not self.hands_over
            node.handover = self._handover_of(node) if self.hands_over else self._record_of(node)
        node.ocfs2 = None
        self.fact(number, Process.KILLED, daemon=OCFS2)
        node.paused.discard(OCFS2)
        node.ocfs2_todo.clear()
        node.ocfs2_inbox.clear()
        node.kernel = node.kernel.close_all("ocfs2").close_all("socket").close_all("reading")
        node.reading = None
        node.to_ocfs2.clear()
        node.to_o2cb.clear()
        node.assemblers.clear()
        for client in node.clients.values():
            client.answered.append(-1)
        node.clients.clear()
        if node.connection:
            connection, node.connection = node.connection, 0
            if node.o2cb is not None and connection > 0:
                self.o2cb(number, o2ev.ConnectionClosed(connection))
        self.engine.process_died(number, OCFS2)

    def pause(self, number: int, daemon: str) -> None:
        """SIGSTOP: the daemon does nothing more, and its events queue up."""
        self.nodes[number].paused.add(daemon)

    def go_on(self, number: int, daemon: str) -> None:
        """SIGCONT."""
        node = self.nodes[number]
        node.paused.discard(daemon)
        if daemon == OCFS2:
            self.ocfs2(number)
            return
        waiting, node.o2cb_inbox = node.o2cb_inbox, []
        for event in waiting:
            self.o2cb(number, event)

    def _pid(self, _number: int, _daemon: str) -> int:
        self.pids += 1
        return self.pids

    # Clients.

    def client(self, number: int, fs: str, *, service: str = "ocfs2", hold: bool = False) -> int:
        """A client connects and sends MOUNT. With `hold` it does nothing after its STATUS."""
        node = self.nodes[number]
        self.connections += 1
        connection = self.connections
        node.clients[connection] = Client(number, fs, service, hold=hold, mounts=service == "ocfs2")
        peer = ocev.Peer(1000 + connection, 0, float(connection), "mount.ocfs2", True)
        message = Mount("ocfs2", uuid(fs), CLUSTER, f"/dev/{fs}", service)
        self.ocfs2(
            number, ocev.ClientOpened(connection, peer), ocev.ClientRequest(connection, message, f"dev{fs}", None, fs)
        )
        return connection

    def umount(self, number: int, fs: str, *, silent: bool = False, service: str = "ocfs2") -> None:
        """Remove the mount and then send UNMOUNT, unless the client is one that omits it."""
        node = self.nodes[number]
        if service == "ocfs2":
            for point in node.mounts.pop(fs, ()):
                self.fact(number, Mounts.UNMOUNTED, fs=uuid(fs), mount_point=point)
            self.narrate(f"n{number} kernel: {fs} unmounted")
        if node.ocfs2 is None:
            return
        self.ocfs2(number, self._mount_table(node))
        if silent:
            return
        self.connections += 1
        connection = self.connections
        peer = ocev.Peer(1000 + connection, 0, float(connection), "ocfs2_hb_ctl", True)
        node.clients[connection] = Client(number, fs, service, mounts=False, hold=True)
        message = Unmount("ocfs2", uuid(fs), service)
        self.ocfs2(number, ocev.ClientOpened(connection, peer), ocev.ClientRequest(connection, message))

    def client_dies(self, number: int, connection: int) -> None:
        """A client's process ends."""
        node = self.nodes[number]
        node.clients.pop(connection, None)
        self.ocfs2(number, self._mount_table(node), ocev.ClientClosed(connection))

    def _answered(self, node: SimNode, connection: int, code: int, text: str) -> None:
        client = node.clients.get(connection)
        if client is None:
            return
        client.answered.append(code)
        self.narrate(f"n{node.number} client of {client.fs}: STATUS {code} {text}")
        if client.hold or not node.power:
            return
        if client.mounted or not client.mounts:
            if code in (0, 114) and not client.mounted:
                client.mounted = True
                self._send_result(node, connection, client)
                return
            node.clients.pop(connection)
            node.ocfs2_inbox.append(ocev.ClientClosed(connection))
            return
        if code in (0, 114):
            self.mount_succeeds(node.number, connection)
        else:
            node.clients.pop(connection)
            node.ocfs2_inbox.append(ocev.ClientClosed(connection))

    def mount_succeeds(self, number: int, connection: int, *, notify_daemon: bool = True) -> None:
        """mount(2) has succeeded, and the client reports it."""
        node = self.nodes[number]
        client = node.clients[connection]
        client.mounted = True
        points = node.mounts.setdefault(client.fs, [])
        points.append(f"/mnt/{client.fs}{len(points) or ''}")
        self.fact(number, Mounts.MOUNTED, fs=uuid(client.fs), mount_point=points[-1])
        self.narrate(f"n{number} kernel: {client.fs} mounted")
        node.ocfs2_inbox.append(self._mount_table(node))
        if notify_daemon:
            self._send_result(node, connection, client)

    def _send_result(self, node: SimNode, connection: int, client: Client) -> None:
        message = MountResult("ocfs2", uuid(client.fs), 0, client.service)
        node.ocfs2_inbox.append(ocev.ClientRequest(connection, message))

    def _mount_table(self, node: SimNode) -> ocev.MountsRead:
        return ocev.MountsRead(FrozenMap({uuid(fs): tuple(p) for fs, p in node.mounts.items() if p}))

    # Controllers.

    def o2cb(self, number: int, event: o2ev.ControllerEvent) -> None:
        """One step of o2cb_controld."""
        node = self.nodes[number]
        if node.o2cb is None:
            return
        if O2CB in node.paused:
            node.o2cb_inbox.append(event)
            return
        node.o2cb, todo = self._o2cb_step(node.o2cb, event)
        node.o2cb_todo.extend(todo)
        self._o2cb_acts(node)

    def _o2cb_acts(self, node: SimNode) -> None:
        while node.o2cb_todo and not self._waits(node, node.o2cb_todo[0]):
            self._o2cb_act(node)

    def ocfs2(self, number: int, *events: ocev.Event) -> None:
        """One step of ocfs2_controld."""
        node = self.nodes[number]
        if node.ocfs2 is not None:
            node.ocfs2_inbox.extend(events)
        if OCFS2 in node.paused:
            return
        # If the node was powered off during this step, its object has been replaced.
        while self.nodes[number] is node and (state := node.ocfs2) and (node.ocfs2_inbox or node.ocfs2_todo):
            if not node.ocfs2_todo:
                taken, node.ocfs2_inbox = node.ocfs2_inbox, []
                node.ocfs2, todo = self._ocfs2_step(state, taken)
                node.ocfs2_todo.extend(todo)
            while node.ocfs2_todo and self.nodes[number] is node:
                if self._waits(node, node.ocfs2_todo[0]):
                    return
                self._ocfs2_act(node)

    def _o2cb_step(self, state: O2State, event: o2ev.ControllerEvent) -> tuple[O2State, Sequence[o2do.Action]]:
        return o2cb_controller.step(state, self.now, event)

    def _ocfs2_step(self, state: OcState, taken: list[ocev.Event]) -> tuple[OcState, Sequence[ocdo.Action]]:
        return ocfs2_controller.step(state, self.now, taken)

    def _waits(self, _node: SimNode, _action: o2do.Action | ocdo.Action) -> bool:
        """Whether an action is a separate choice, instead of being performed at once."""
        return self.careful

    def _note(self, node: SimNode, daemon: str, entry: Log) -> None:
        """Hook for a daemon's log entries; does nothing here."""

    # Executing their actions.

    def _o2cb_act(self, node: SimNode) -> None:
        raise NotImplementedError

    def _ocfs2_act(self, node: SimNode) -> None:
        raise NotImplementedError
