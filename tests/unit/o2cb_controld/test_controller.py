"""Random walks of o2cb_controld's controller: no step modifies the state that it started from.

The search continues from earlier states, and status is built from one while the next step runs.
"""

import random
from collections import deque
from errno import EBUSY, EEXIST, EIO, ENOTEMPTY

import pytest

from libo2cb.daemon import replacement
from libo2cb.engine.port import Configured, ConfiguredNode, EngineDown, EngineUp, Members, ShutdownAsked
from libo2cb.kernel.o2cb.port import NodeEntry
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from o2cb_controld.controller import step
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import LockState, Phase, ShutdownPhase, State
from protocol.frozen import replace
from protocol.identity import Life, NodeIdentity, Ring
from tests.support.sampling import sampled

NUMBERS = (1, 2, 3, 4)
CONNECTIONS = (7, 8)
STEPS = 400


def answer(r: random.Random, action: do.Action, tree: dict[str, NodeEntry]) -> ev.ControllerEvent | None:
    """The runtime's result for an action: usually success, sometimes a failure."""
    fails = r.random() < 0.15
    match action:
        case do.ReadKernel():
            return ev.KernelReadFailed(EIO) if fails else ev.KernelRead(("prod",), tuple(tree.values()))
        case do.MakeCluster():
            return ev.ClusterRefused(EEXIST) if fails else ev.ClusterMade()
        case do.RemoveCluster():
            return ev.ClusterRefused(ENOTEMPTY) if fails else ev.ClusterRemoved()
        case do.TryLock(number):
            return ev.LockBusy(number) if fails else ev.LockTaken(number)
        case do.ListLinks(number):
            return ev.LinksListed(number, ("F",) if fails else ())
        case do.MakeNode(i) | do.RemoveNode(i) if fails:
            return ev.CallFailed(i.number if isinstance(i, NodeIdentity) else i, r.choice((EBUSY, EIO)))
        case do.MakeNode(i, local):
            tree[i.name] = NodeEntry(i.name, i.number, i.address, i.port, local)
            return ev.NodeMade(i.number, i, local)
        case do.RemoveNode(number, name):
            tree.pop(name, None)
            return ev.NodeRemoved(number, name)
        case do.Grant(connection, request):
            undeliverable = ev.GrantUndeliverable(connection, request, EBUSY)
            return undeliverable if fails else ev.GrantSent(connection, request)
        case do.ClaimService():
            return ev.ServiceLockResult(ok=not fails)
        case do.FindUsers():
            return ev.UsersFound(("F links n2",) if fails else ())
        case _:
            return None


def surprise(r: random.Random, driver: str) -> ev.ControllerEvent:
    """A random event that is not the result of an action."""
    number, connection, request = r.choice(NUMBERS), r.choice(CONNECTIONS), r.randrange(6)
    nodes = tuple(ConfiguredNode(n, f"n{n}", f"10.0.{r.choice((0, 0, 0, 1))}.{n}") for n in NUMBERS)
    asked = NodeIdentity(number, f"10.0.0.{number}", 7777, f"n{number}")
    here = tuple(n for n in NUMBERS if n == 1 or r.random() < 0.7)
    return r.choice(
        (
            EngineUp("prod", 1, nodes),
            EngineDown("gone"),
            Configured(nodes),
            *[Members(Ring(r.randrange(99), 1), True, here, here[1:], tuple({*NUMBERS} - {*here}))] * 4,
            *[ev.LockRequested(connection, request, asked)] * 4,
            ev.LockRequested(connection, request, asked, Ring(request * 20, 1)),
            ev.ForgetRequested(connection, Life(number, f"boot{request}"), r.choice("FG")),
            ev.LockCancelled(connection, request),
            ev.HintUnlocked(connection, number),
            ev.ConnectionClosed(connection),
            ev.LockTaken(number),
            ev.NodeMade(number, replace(asked, name=str(number)) if driver == "dlm" else asked, False),
            r.choice((ev.Signal("SIGTERM"), ev.Signal(replacement.SIGNAL), ShutdownAsked(request))),
            *[ev.Tick()] * 4,
        )
    )


@pytest.mark.parametrize("driver", sampled(["links", "classic", "dlm"], quick={"dlm"}))
def test_step_never_modifies_its_input_state(driver: str) -> None:
    seen = set()
    for seed in range(12):
        r = random.Random(seed)  # noqa: S311 (reproducible from the seed)
        state, now, tree = (
            State(driver, 7777, entry_boots=DRIVERS[driver].initial_entry_boots()),
            0.0,
            dict[str, NodeEntry](),
        )
        next_notification: deque[ev.ControllerEvent] = deque(
            [EngineUp("prod", 1, (ConfiguredNode(1, "n1", "10.0.0.1"),))]
        )
        for _ in range(STEPS):
            event = next_notification.popleft() if next_notification and r.random() < 0.8 else surprise(r, driver)
            now += r.choice((0.0, 0.0, 0.5, 3.0))
            before, text = state, repr(state)
            state, actions = step(before, now, event)
            assert repr(before) == text, f"seed {seed}: {event} modified the previous state"
            next_notification.extend(x for action in actions if (x := answer(r, action, tree)) is not None)
            seen |= {
                state.shutdown,
                *(x.phase for x in state.slots.values()),
                *(q.phase for q in state.requests.values()),
            }
            if state.shutdown is ShutdownPhase.ENDED:
                state, tree = State(driver, 7777, entry_boots=DRIVERS[driver].initial_entry_boots()), {}
                next_notification = deque([EngineUp("prod", 1, (ConfiguredNode(1, "n1", "10.0.0.1"),))])
    rest = {Phase.ABSENT, Phase.CORRECT, LockState.ASKED, LockState.GONE}
    never = {*LockState} if driver == "classic" else set()
    assert seen >= {*Phase, *LockState, *ShutdownPhase} - rest - never, "the walks were too short"
