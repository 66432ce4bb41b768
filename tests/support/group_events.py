"""Builds CPG events for ocfs2_controld's controller."""

from libo2cb.engine.port import (
    ChannelMember,
    ChannelMembers,
    ConfiguredNode,
    EngineUp,
    Members,
    Reason,
)
from ocfs2_controld import controller
from ocfs2_controld.core import actions as do
from ocfs2_controld.core.events import (
    Event,
    KernelFound,
    MessageDelivered,
    MountsRead,
    OrderingUp,
)
from ocfs2_controld.core.state import State
from ocfs2_controld.drivers.links.driver import LINKS
from protocol.frozen import EMPTY
from protocol.group import (
    Envelope,
    GroupTable,
    Statement,
    View,
    ViewMember,
)
from protocol.handshake import standard
from protocol.identity import Life, NodeIdentity, Ring
from tests.support.settings import settings_for

NODES = tuple(ConfiguredNode(n, f"n{n}", f"10.0.0.{10 + n}") for n in (1, 2, 3))
BLOCKS = standard(7777).blocks()
OLD, NEW = Ring(8, 1), Ring(12, 1)


def member(number: int) -> ChannelMember:
    return ChannelMember(number, 100 + number)


def feed(state: State, *events: Event) -> tuple[State, list[do.Action]]:
    """Feed the events to the controller one per step; return its state and all its actions."""
    done: list[do.Action] = []
    for event in events:
        state, actions = controller.step(state, 0.0, (event,))
        done += actions
    return state, done


def statement(number: int, view: View, *, blocks: bytes = BLOCKS, table: GroupTable | None = None) -> MessageDelivered:
    node = NODES[number - 1]
    message = Statement(
        view=view,
        life=Life(number, f"boot{number}"),
        incarnation=f"run{number}",
        nonce=f"{number}.{view.ring}",
        identity=NodeIdentity(number, node.address, 7777, node.name),
        blocks=blocks,
        configured=(1, 2, 3),
        table=table,
        claims=EMPTY,
        away=(),
        doubt=False,
    )
    return MessageDelivered(ViewMember(number, 100 + number), Envelope(None, (message,)))


def view(ring: Ring, *numbers: int) -> View:
    return View(ring, tuple(ViewMember(n, 100 + n) for n in numbers))


def started() -> State:
    """The state of n1 in a CPG group with n2 and n3, before it has sent anything."""
    state = controller.begin(settings_for("boot1", "run1", 101, LINKS, blocks=BLOCKS))
    state, _ = feed(
        state,
        MountsRead(EMPTY),
        KernelFound(EMPTY),
        OrderingUp(),
        EngineUp("demo", 1, NODES),
        Members(OLD, True, (1, 2, 3), (1, 2, 3), ()),
        ChannelMembers(tuple(map(member, (1, 2, 3))), ((member(1), Reason.JOIN),), ()),
    )
    return state
