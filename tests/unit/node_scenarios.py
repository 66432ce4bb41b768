"""o2cb_controld's real controller on one node, in states in which something waits."""

from collections import deque
from dataclasses import dataclass, field, replace
from errno import EACCES, EADDRINUSE, EADDRNOTAVAIL, EBUSY, EIO, ENOENT

from libo2cb.engine.port import Configured, ConfiguredNode, EngineUp, Members
from libo2cb.events import Event, Log
from libo2cb.status.facts import Facts
from libo2cb.status.process import DaemonRun
from libo2cb.status.setup import Setup
from libo2cb.status.verdict import Finding, findings
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from o2cb_controld.controller import step
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import State
from o2cb_controld.status.report import Facts as Seen
from o2cb_controld.status.report import build
from protocol.identity import NodeIdentity, Ring
from tests.cluster.kernel import KernelModel
from tests.cluster.kernel_calls import CALLS, execute

NODES = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{n}") for n in (1, 2, 3))
ALL = Members(Ring(4, 1), True, (1, 2, 3), (1, 2, 3), ())
ALONE = Members(Ring(8, 1), True, (1, 2), (), (3,))


def up(*nodes: ConfiguredNode, local: int = 1, renumbered: int = 0) -> EngineUp:
    return EngineUp("prod", local, nodes or NODES, renumbered=renumbered)


def with_node(number: int, **changes: str) -> tuple[ConfiguredNode, ...]:
    return tuple(replace(c, **changes) if c.number == number else c for c in NODES)


@dataclass
class Node:
    """o2cb_controld's real controller on one node, with faults injected into the kernel of tests/cluster.

    Attributes:
        setup: what the node runs with.
        refused: errno with which the kernel refuses to make or remove the node of a number.
        pinned: numbers whose lock ocfs2_controld holds.
        beats: the regions in which the kernel sees each number's heartbeat; `blind` if it cannot tell.
        tree: the errno with which the kernel answers for the whole tree; 0 if it exists.
        links: filesystems that link a node, by its name: for status.
    """

    setup: Setup = Setup("links", "corosync")  # noqa: RUF009 (it is frozen)
    refused: dict[int, int] = field(default_factory=dict)
    pinned: set[int] = field(default_factory=set)
    beats: dict[int, tuple[str, ...]] = field(default_factory=dict)
    blind: bool = False
    tree: int = 0
    links: dict[str, tuple[str, ...]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        fencing = "" if self.setup.driver == "classic" else "manual"
        self.state = State(
            self.setup.driver,
            7777,
            fencing=fencing,
            setup=self.setup,
            entry_boots=DRIVERS[self.setup.driver].initial_entry_boots(),
        )
        self.now = 0.0
        self.logged: list[str] = []
        self.causes: list[str] = []  # of each line of the log
        self.kernel = KernelModel()

    def feed(self, *events: ev.ControllerEvent) -> "Node":
        """Process these events, and all that follow from them."""
        todo = deque(events)
        while todo:
            self.state, actions = step(self.state, self.now, todo.popleft())
            for action in actions:
                if isinstance(action, Log) and (cause := dict(action.fields).get("cause")):
                    self.causes.append(str(cause))
                    if action.event is Event.WAITING:
                        self.logged.append(str(cause))
                if isinstance(action, CALLS) and (answer := self._answer(action)) is not None:
                    todo.append(answer)
        return self

    def _answer(self, action: do.Action) -> ev.ControllerEvent | None:
        refusal = 0
        match action:
            case do.ReadKernel() if self.tree == ENOENT:
                return ev.KernelReadFailed(ENOENT)
            case do.TryLock(number) if number in self.pinned:
                return ev.LockBusy(number)
            case do.ListLinks(number, _):
                return ev.LinksListed(number, self.beats.get(number, ()), blind=self.blind)
            case do.MakeCluster():
                refusal = self.tree
            case do.MakeNode(NodeIdentity(number=number), _) | do.RemoveNode(number, _):
                refusal = self.refused.get(number, 0)
        self.kernel, answer = execute(self.kernel, action, refusal=refusal)
        return answer

    def after(self, seconds: float) -> tuple[Finding, ...]:
        """Advance the clock second by second, and return the status findings."""
        for _ in range(int(seconds)):
            self.now += 1.0
            self.feed(ev.Tick())
        return findings(self.facts())

    def facts(self) -> Facts:
        return Facts(
            o2cb=build(self.state, self.now, Seen(DaemonRun("0.1.0", 1, "i", "b", 0.0), 10.0, links=self.links))
        )


LINKS = Setup("links", "corosync")
CLASSIC = Setup("classic", "corosync")


def renumbered(setup: Setup = LINKS) -> Node:
    """A reload has added nodeids to the nodelist, but corosync keeps running with those that it had derived."""
    return Node(setup).feed(up(local=174260225, renumbered=1), Members(Ring(4, 1), True, (174260225,), (), ()))


def another_was_renumbered(setup: Setup = LINKS) -> Node:
    return Node(setup).feed(up(), ALL, Configured((*NODES[:2], ConfiguredNode(5, "n3", "10.0.0.3"))))


def removed_from_nodelist(setup: Setup = LINKS) -> Node:
    return Node(setup).feed(up(*NODES[1:]), ALL)


def invalid_local_node(setup: Setup = LINKS) -> Node:
    return Node(setup).feed(up(*with_node(1, address="fd00::1")), ALL)


def invalid_node_number(setup: Setup = LINKS) -> Node:
    return Node(setup).feed(up(*NODES, ConfiguredNode(174260225, "n4", "10.0.0.4")), ALL)


def cluster_renamed(setup: Setup = LINKS) -> Node:
    """The engine was restarted with another cluster_name."""
    return Node(setup).feed(up(), ALL).feed(EngineUp("other", 1, NODES), ALL)


def duplicate_address(setup: Setup = LINKS) -> Node:
    return Node(setup).feed(up(*with_node(3, address="10.0.0.2")), ALL)


def address_not_local(setup: Setup = LINKS) -> Node:
    return Node(setup, refused={1: EADDRNOTAVAIL}).feed(up(), ALL)


def port_taken(setup: Setup = LINKS) -> Node:
    return Node(setup, refused={1: EADDRINUSE}).feed(up(), ALL)


def node_creation_denied(setup: Setup = LINKS) -> Node:
    return Node(setup, refused={2: EACCES}).feed(up(), ALL)


def kernel_fails(setup: Setup = LINKS) -> Node:
    return Node(setup, refused={2: EIO}).feed(up(), ALL)


def no_tree(setup: Setup = LINKS) -> Node:
    return Node(setup, tree=ENOENT).feed(up(), ALL)


def cluster_creation_denied(setup: Setup = LINKS) -> Node:
    return Node(setup, tree=EACCES).feed(up(), ALL)


def removed_node_heartbeats(setup: Setup = CLASSIC) -> Node:
    node = Node(setup).feed(up(), ALL)
    node.beats[3] = ("F",)
    return node.feed(Configured(NODES[:2]), ALONE)


def heartbeat_unreadable(setup: Setup = CLASSIC) -> Node:
    node = Node(setup, blind=True).feed(up(), ALL)
    node.beats[3] = ("F",)
    return node.feed(Configured(NODES[:2]), ALONE)


def readdressed(setup: Setup = LINKS) -> Node:
    """n3 is running and in a group here, but now has another address in the configuration."""
    node = Node(setup, links={"n3": ("F",)}).feed(up(), ALL)
    node.pinned.add(3)
    return node.feed(Configured(with_node(3, address="10.0.0.33")))


def still_connected(setup: Setup = LINKS) -> Node:
    node = Node(setup).feed(up(), ALL)
    node.refused[3] = EBUSY
    return node.feed(ALONE)


def a_dead_node_is_linked(setup: Setup = LINKS) -> Node:
    node = Node(setup, links={"n3": ("F",)}).feed(up(), ALL)
    node.pinned.add(3)
    return node.feed(ALONE)


def address_reassigned(setup: Setup = LINKS) -> Node:
    """n2 now has n3's address, so n3, which is linked, must be removed first."""
    node = a_dead_node_is_linked(setup)
    return node.feed(Configured(with_node(2, address="10.0.0.3")))
