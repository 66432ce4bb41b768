"""Brings o2cb_controld's controller into known states."""

from libo2cb.engine.port import ConfiguredNode, EngineUp, Members
from libo2cb.kernel.o2cb.port import NodeEntry
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from o2cb_controld.controller import step
from o2cb_controld.state import State
from protocol.identity import NodeIdentity, Ring

N1 = NodeIdentity(1, "10.0.0.1", 7777, "n1")
N2 = NodeIdentity(2, "10.0.0.2", 7777, "n2")
CONFIGURED = tuple(ConfiguredNode(i.number, i.name, i.address) for i in (N1, N2))


def standing(i: NodeIdentity, *, local: bool = False) -> NodeEntry:
    return NodeEntry(i.name, i.number, i.address, i.port, local)


def run(state: State, *events: ev.ControllerEvent, now: float = 0.0) -> tuple[State, list[do.Action]]:
    all_actions: list[do.Action] = []
    for event in events:
        state, actions = step(state, now, event)
        all_actions += actions
    return state, all_actions


def settled(*members: int) -> State:
    state, _ = run(
        State("links", 7777),
        EngineUp("prod", 1, CONFIGURED),
        ev.KernelRead(("prod",), (standing(N1, local=True), standing(N2))),
        Members(Ring(4, 1), True, members or (1, 2), (1, 2), ()),
    )
    return state
