"""Under mounts a successor becomes ready whatever the nodelist says of its node, or ocfs2_controld would not start."""

from errno import EBUSY

import pytest

from libo2cb.engine.port import ConfiguredNode, EngineDown, EngineUp, Members
from libo2cb.kernel.o2cb.port import NodeEntry
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.state import Move, State
from o2cb_controld.status.waits import current_waits
from protocol.identity import Ring
from tests.support.o2cb_states import CONFIGURED, run

MEMBERS = Members(Ring(4, 1), True, (1,), (1,), ())
FOUND = ev.KernelRead(("prod",), (NodeEntry("1", 1, "10.0.0.1", 7777, True),))


def successor(driver="dlm"):
    return State(driver, 7777, entry_boots=DRIVERS[driver].initial_entry_boots())


@pytest.mark.parametrize("driver", ["dlm", "links"])
@pytest.mark.parametrize(("number", "address"), [(1, "10.7.0.1"), (1, "fd00::1"), (1, "unresolved"), (5, "10.0.0.1")])
def test_a_local_entry_that_is_in_use_is_good_enough(driver, number, address):
    state, _ = run(successor(driver), EngineUp("prod", 1, (ConfiguredNode(number, "n1", address),)), FOUND, MEMBERS)
    if state.move is Move.REMOVING:
        state, _ = run(state, ev.EntriesRemoved(ev.MoveOutcome.BUSY), FOUND)
    assert not state.ready
    state, actions = run(state, ev.LockTaken(1), ev.LinksListed(1, ("F",)))
    assert do.Ready() in actions
    assert not any(isinstance(action, do.RemoveNode) for action in actions)
    assert any(wait.node == 1 for wait in current_waits(state).values())


def test_a_cluster_name_that_the_kernel_has_refused_can_be_changed_back():
    state, _ = run(successor(), EngineUp("typo", 1, CONFIGURED), ev.KernelReadFailed(EBUSY, "in use"), MEMBERS)
    assert not state.ready
    state, _ = run(state, EngineDown("restarted"), EngineUp("prod", 1, CONFIGURED), FOUND, MEMBERS)
    assert state.ready
