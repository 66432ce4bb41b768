"""One node for transcripts about node locks and the queue: o2cb_controld's real controller on a pure kernel.

A transcript is a text file of blocks: commands, a line "----", and the exact resulting actions in order.

    running n1 n2 n3 ...                a cluster of these, all members, the first is this node, and all is ready

    cluster NAME n1=10.0.0.1 ...        the engine's configuration; the first is this node
    engine up | engine down REASON      the engine answers; goes away
    members n1 n2                       the membership is exactly this
    fail n2 | back n2 [ADDRESS]         n2 leaves the membership; it is back, perhaps with a new address
    restarts n2 [ADDRESS]               n2 was reset faster than the engine notices: left and joined in one event
    reload n2=ADDRESS ...               the configuration is reloaded
    signal SIGTERM | shutdown asked     the daemon, or the engine through it, is asked to end
    o2cb starts | o2cb killed | o2cb replaced
    o2cb killed in mkdir                the next mkdir of a node is the last thing it does
    thread slow | thread fast           queue kernel calls until "thread works"; make them at once again
    thread works                        the next queued call is made, and its result delivered
    wait SECONDS                        time passes; wake-ups come when they were asked for
    pin n2 | unpin n2                   something besides links holds n2 in the kernel
    mount F | umount F                  the mount table
    kernel                              shows the kernel's state
    ocfs2 ...                           see ScriptedOcfs2

Messages to ocfs2_controld wait in the socket until it reads.
"""

from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import replace
from errno import errorcode
from pathlib import Path

from libo2cb.engine.port import (
    Configured,
    ConfiguredNode,
    EngineDown,
    EngineUp,
    Members,
    MembershipEvent,
    ShutdownAsked,
)
from libo2cb.events import Event, Log
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from o2cb_controld.controller import step
from o2cb_controld.state import State
from protocol.identity import NodeIdentity, Ring
from protocol.ordering import Locked, OrderingMessage
from tests.cluster.kernel import KernelModel
from tests.cluster.kernel_calls import CALLS, execute
from tests.transcripts import regeneration
from tests.transcripts.ordering_side import Ocfs2Side, ScriptedOcfs2
from tests.transcripts.regeneration import TranscriptError

TRANSCRIPTS = Path(__file__).parent / "ordering"
PORT = 7777
MOST_STEPS = 1000
"""The maximum number of the daemon's steps for one event, or at one instant."""
SHOWN = {
    Event.CHANGE_QUEUED: "cause",
    Event.CHANGE_CANCELLED: "number",
    Event.CLUSTER_ADOPTED: "nodes",
    Event.EXITING: "cause",
    Event.NODE_UNFIT: "cause",
    Event.NOT_READY: "cause",
    Event.READY: "",
    Event.SIGNAL_REFUSED: "cause",
    Event.SURPRISE: "cause",
    Event.VIOLATION: "cause",
    Event.WAITING: "",
}
"""The log events that a transcript shows, and the field that it shows of each."""


class OrderingNode:
    """One node: engine, kernel, o2cb_controld, the socket, ocfs2_controld.

    Args:
        side: creates the stand-in for ocfs2_controld.
    """

    driver = "sandbox"

    def __init__(self, side: "Callable[[OrderingNode], Ocfs2Side]") -> None:
        self.now = 0.0
        self.kernel = KernelModel()
        self.state: State | None = None
        self.cluster = ""
        self.local = 0
        self.configured: tuple[ConfiguredNode, ...] = ()
        self.members: tuple[int, ...] = ()
        self.engine_up = False
        self.mounts: set[str] = set()
        self.connection = 0
        self.connected = False
        self.socket: deque[tuple[OrderingMessage, int | None]] = deque()
        self.lines: list[str] = []
        self._alarm: float | None = None
        self._over = False
        self._dies_in_mkdir = False
        self._ring = 0
        self._inbox: deque[ev.ControllerEvent] = deque()
        self._slow = False
        self._line: deque[do.Action] = deque()
        self._ended: set[int] = set()
        self.ocfs2 = side(self)

    # for the transcript and the stand-ins

    def emit(self, line: str) -> None:
        """Add an output line."""
        self.lines.append(line)

    def name(self, number: int) -> str:
        """The name of a configured number."""
        return next((n.name for n in self.configured if n.number == number), f"#{number}")

    def number(self, name: str) -> int:
        """The number of a configured name."""
        found = next((n.number for n in self.configured if n.name == name), None)
        if found is None:
            raise TranscriptError(f"no node {name}")
        return found

    def identity(self, text: str) -> NodeIdentity:
        """n2, or n2@ADDRESS for another address than the configured one."""
        name, _, address = text.partition("@")
        node = next((n for n in self.configured if n.name == name), None)
        if node is None:
            raise TranscriptError(f"no node {name}")
        return NodeIdentity(node.number, address or node.address, PORT, name)

    def feed(self, event: ev.ControllerEvent) -> None:
        """Give o2cb_controld an event, and let it do all that follows."""
        self._inbox.append(event)
        self._over = self.state is None
        self._take()

    def connect(self) -> None:
        """A new connection of ocfs2_controld."""
        self.connection += 1
        self.connected = True

    def hang_up(self) -> None:
        """Close the other end of the connection, and notify o2cb_controld."""
        if self.connected:
            self.connected = False
            self.feed(ev.ConnectionClosed(self.connection))

    def _take(self) -> None:
        steps = 0
        while self._inbox and self.state is not None:
            event = self._inbox.popleft()
            if (steps := steps + 1) > MOST_STEPS:
                raise AssertionError(f"o2cb_controld does not settle after {event}")
            self.state, actions = step(self.state, self.now, event)
            hash(self.state)  # an exhaustive search takes it as a key
            if isinstance(event, ev.ConnectionClosed):
                self._ended.add(event.connection)
            for action in actions:
                if (
                    isinstance(action, do.SendMessage | do.Grant | do.DropConnection)
                    and action.connection in self._ended
                ):
                    raise AssertionError(f"o2cb_controld knows that this connection is gone: {action}")
                if self._slow and isinstance(action, (*CALLS, do.Grant)):
                    self._line.append(action)
                else:
                    self._perform(action)
                if self._over:
                    break
        self._inbox.clear()

    def command(self, line: str) -> None:
        """Run one line of a transcript."""
        words = line.split()
        method = getattr(self, f"_do_{words[0]}", None)
        if method is None:
            raise TranscriptError(f"unknown: {line}")
        method(words[1:])

    # commands

    def _do_cluster(self, words: list[str]) -> None:
        self.cluster = words[0]
        self.configured = tuple(
            ConfiguredNode(i, name, address)
            for i, (name, _, address) in enumerate((w.partition("=") for w in words[1:]), start=1)
        )
        self.local = 1

    def _do_running(self, words: list[str]) -> None:
        self._do_cluster(["prod", *(f"{n}=10.0.0.{i}" for i, n in enumerate(words, start=1))])
        self._do_o2cb(["starts"])
        self._do_engine(["up"])
        self._do_members(words)
        self.ocfs2.command(["connects"])
        if self.state is None or not self.state.ready:
            raise AssertionError("not ready")
        self.lines.clear()

    def _do_engine(self, words: list[str]) -> None:
        if words[0] == "up":
            self.engine_up = True
            self._engine(EngineUp(self.cluster, self.local, self.configured))
            if self.members:
                self._membership(self.members)
        else:
            self.engine_up = False
            self._engine(EngineDown(" ".join(words[1:])))

    def _do_members(self, words: list[str]) -> None:
        self._membership(tuple(sorted(map(self.number, words))))

    def _do_fail(self, words: list[str]) -> None:
        gone = {*map(self.number, words)}
        self._membership(tuple(m for m in self.members if m not in gone))

    def _do_back(self, words: list[str]) -> None:
        self._readdress(words)
        self._membership(tuple(sorted({*self.members, self.number(words[0])})))

    def _do_restarts(self, words: list[str]) -> None:
        self._readdress(words)
        number = self.number(words[0])
        self._membership(self.members, (number,), (number,))

    def _do_reload(self, words: list[str]) -> None:
        for word in words:
            self._readdress(word.split("="))

    def _do_signal(self, words: list[str]) -> None:
        self.feed(ev.Signal(words[0]))

    def _do_shutdown(self, _: list[str]) -> None:
        self.feed(ShutdownAsked(1))

    def _do_o2cb(self, words: list[str]) -> None:
        match words:
            case ["starts"]:
                self.state = State(self.driver, PORT)
                if self.engine_up:
                    self._do_engine(["up"])
            case ["killed"]:
                self._end("o2cb: killed")
            case ["killed", "in", "mkdir"]:
                self._dies_in_mkdir = True
            case ["replaced"]:
                self.feed(ev.Replace())
            case _:
                raise TranscriptError(f"o2cb {words}")

    def _do_thread(self, words: list[str]) -> None:
        match words:
            case ["slow"]:
                self._slow = True
            case ["fast"]:
                while self._line:
                    self._work()
                self._slow = False
            case ["works"] if self._line:
                self._work()
            case _:
                raise TranscriptError(f"thread {words}")

    def _work(self) -> None:
        self._over = False
        self._perform(self._line.popleft())
        self._take()

    def _do_wait(self, words: list[str]) -> None:
        until, wakes = self.now + float(words[0]), 0
        while self._alarm is not None and self._alarm <= until:
            wakes = wakes + 1 if self._alarm <= self.now else 0
            if wakes > MOST_STEPS:
                raise AssertionError(f"o2cb_controld wants to be woken at {self._alarm:g} s for ever")
            self.now, self._alarm = self._alarm, None
            self.feed(ev.Tick())
        self.now = until

    def _do_pin(self, words: list[str]) -> None:
        self.kernel = replace(self.kernel, pinned=self.kernel.pinned | {*words})

    def _do_unpin(self, words: list[str]) -> None:
        self.kernel = replace(self.kernel, pinned=self.kernel.pinned - {*words})

    def _do_mount(self, words: list[str]) -> None:
        self.mounts |= {*words}

    def _do_umount(self, words: list[str]) -> None:
        self.mounts -= {*words}

    def _do_kernel(self, _: list[str]) -> None:
        k = self.kernel
        for n in k.nodes:
            what = f"{n.address}:{n.port}{' local' if n.local else ''}" if n.complete else "incomplete"
            links = f", linked by {' '.join(k.linked(n.name))}" if k.linked(n.name) else ""
            self.emit(f"kernel: {n.name} {what}{links}")
        for f in k.flocks:
            what = "service" if f.file == "service" else self.name(int(f.file))
            self.emit(f"kernel: {'exclusive' if f.exclusive else 'shared'} lock of {what} held by {f.holder}")
        if not k.nodes:
            self.emit(f"kernel: {f'cluster {k.cluster}' if k.cluster else 'no cluster'}, no nodes")

    def _do_ocfs2(self, words: list[str]) -> None:
        self.ocfs2.command(words)

    def _readdress(self, words: list[str]) -> None:
        if len(words) == 1:
            return
        name, address = words
        self.configured = tuple(replace(n, address=address) if n.name == name else n for n in self.configured)
        self._engine(Configured(self.configured))

    def _membership(
        self, members: tuple[int, ...], joined: Iterable[int] | None = None, left: Iterable[int] | None = None
    ) -> None:
        self._ring += 4
        old, self.members = self.members, members
        come = tuple(sorted({*members} - {*old} if joined is None else joined))
        gone = tuple(sorted({*old} - {*members} if left is None else left))
        self._engine(Members(Ring(self._ring, 1), True, members, come, gone))

    def _engine(self, event: MembershipEvent) -> None:
        self.ocfs2.engine(event)
        self.feed(event)

    def _end(self, line: str) -> None:
        self.emit(line)
        self.state, self._alarm, self._over = None, None, True
        self._dies_in_mkdir = False
        self._inbox.clear()
        self._line.clear()
        self.kernel = self.kernel.close_all("o2cb")
        self._disconnect()

    def _disconnect(self) -> None:
        if self.connected:
            self.connected = False
            self.ocfs2.disconnected()

    # what the runtime of o2cb_controld does

    def _perform(self, action: do.Action) -> None:  # one case for each action
        match action:
            case do.Grant(connection, request, number):
                self._grant(connection, request, number)
            case do.SendMessage(connection, message):
                self._send(connection, message, None)
            case do.DropConnection(connection, why):
                self.emit(f"o2cb: closes the connection ({why})")
                self._inbox.append(ev.ConnectionClosed(connection))
                self._disconnect()
            case do.AnswerShutdown(_, allow, reason):
                self.emit(f"o2cb -> engine: {'yes' if allow else 'no'}, {reason}")
            case do.WakeAt(at):
                self._alarm = at
            case do.Exit(code):
                self._end(f"o2cb: exit {code}")
            case Log(event, fields, level):
                if level != "debug":
                    self._log(event, dict(fields))
            case do.Ready() | do.NotReady():
                pass
            case _:
                self._call(action)

    def _log(self, event: Event, fields: dict[str, object]) -> None:
        if event is Event.WAITING:
            self.emit(f"o2cb log: waiting {fields['seconds']} s: {fields['what']}: {fields['cause']}")
        elif event in SHOWN:
            value = fields.get(SHOWN[event], "")
            shown = self.name(int(str(value))) if SHOWN[event] == "number" else value
            self.emit(f"o2cb log: {event.value}{f': {shown}' if value != '' else ''}")

    def _call(self, action: do.Action) -> None:
        """Make a kernel call, and add a line about it."""
        if isinstance(action, do.MakeNode):
            self._audit(action.identity.number, action.identity.name)
            if self._dies_in_mkdir:
                self._dies_in_mkdir = False
                self.kernel = self.kernel.make_bare_node(action.identity.name)
                self._end(f"o2cb: {self._line_of(action, None)}, killed before the first attribute")
                return
        elif isinstance(action, do.RemoveNode):
            self._audit(action.number, action.name)
        self.kernel, answer = execute(self.kernel, action, self.mounts)
        line = self._line_of(action, answer)
        if line:
            refused = isinstance(answer, ev.CallFailed | ev.ClusterRefused)
            self.emit(f"o2cb: {line}{f': {errorcode[answer.errno]}' if refused else ''}")
        if answer is not None:
            self._inbox.append(answer)

    def _line_of(self, action: do.Action, answer: ev.ControllerEvent | None) -> str:
        match action, answer:
            case do.MakeCluster(cluster), _:
                return f"mkdir cluster {cluster}"
            case do.RemoveCluster(cluster), _:
                return f"rmdir cluster {cluster}"
            case do.TryLock(number), _:
                return f"{'locks' if isinstance(answer, ev.LockTaken) else 'cannot lock'} {self.name(number)}"
            case do.Unlock(number), _:
                return f"unlocks {self.name(number)}"
            case do.ListLinks(_, name), ev.LinksListed(_, regions):
                return f"links to {name}: {' '.join(regions) or 'none'}"
            case do.MakeNode(identity, local), _:
                return f"mkdir {identity.name} {identity.address}:{identity.port}{' local' if local else ''}"
            case do.RemoveNode(_, name), _:
                return f"rmdir {name}"
            case do.ClaimService(), ev.ServiceLockResult(claimed):
                return f"{'takes' if claimed else 'cannot take'} the service lock"
            case do.ReleaseService(), _:
                return "gives the service lock back"
            case do.FindUsers(), ev.UsersFound(uses):
                return f"looks for use: {'; '.join(uses) or 'none'}"
        return ""

    def _audit(self, number: int, name: str) -> None:
        """Check invariant 1, even where the kernel would allow the change."""
        if self.kernel.linked(name):
            raise AssertionError(f"invariant 1: a change of {name} while {self.kernel.linked(name)} links it")
        if number and not self.kernel.holds(str(number), True, "o2cb"):
            raise AssertionError(f"a change of {name} without its lock")

    def _grant(self, connection: int, request: int, number: int) -> None:
        granted = self.kernel.flock(str(number), False, "the socket")
        if granted is None:
            raise AssertionError(f"a grant of {self.name(number)} while its lock is held exclusively")
        if not self._is_there(connection):
            # It was queued for the thread while its connection closed, so the daemon closes the lock without a reply.
            self.emit(f"o2cb: grants the lock of {self.name(number)} to nobody: the requester is gone")
            return
        self.kernel = granted
        self._inbox.append(ev.GrantSent(connection, request))
        self._send(connection, Locked(request), number)

    def _is_there(self, connection: int) -> bool:
        return self.connected and connection == self.connection

    def _send(self, connection: int, message: OrderingMessage, number: int | None) -> None:
        if not self._is_there(connection):
            return  # the close is on its way to the controller
        values = [str(getattr(message, name)) for name in message.__dataclass_fields__ if name != "word"]
        with_lock = f" with the lock of {self.name(number)}" if number is not None else ""
        self.emit(f"o2cb -> ocfs2: {message.word} {' '.join(values)}{with_lock}")
        self.socket.append((message, number))
        self.ocfs2.readable()


def regenerate(
    transcript: str,
    side: Callable[[OrderingNode], Ocfs2Side] = ScriptedOcfs2,
    make: "Callable[[Callable[[OrderingNode], Ocfs2Side]], OrderingNode]" = OrderingNode,
) -> str:
    """The transcript with the output below each "----" regenerated."""
    node = make(side)

    def output() -> list[str]:
        lines = [*node.lines]
        node.lines.clear()
        return lines

    return regeneration.regenerate(transcript, node.command, output)
