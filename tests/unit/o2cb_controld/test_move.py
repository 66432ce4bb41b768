"""The move to the identity with which corosync has restarted. Its races are in the search's models move-*."""

import pytest

from libo2cb.engine.port import Configured, ConfiguredNode, EngineDown, EngineUp
from libo2cb.kernel.o2cb.port import NodeEntry
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from o2cb_controld.controller import step
from o2cb_controld.state import State
from o2cb_controld.topology import EntryBoots

POSSIBLE, BUSY, IMPOSSIBLE = ev.MoveOutcome
OLD = ev.KernelRead(("demo",), (NodeEntry("1", 1, "10.0.0.1", 7777, True),))
_OF_THE_MOVE = (do.CheckRestart, do.RemoveEntries, do.Exit)


def up(number=1, address="10.0.0.1", cluster="demo"):
    return EngineUp(cluster, number, (ConfiguredNode(number, "n1", address),))


class Daemon:
    def __init__(self, *events):
        self.state, self.now = State("dlm", 7777, entry_boots=EntryBoots()), 0.0
        self.started = self.hears(*events)

    def hears(self, *events):
        """The names of the move's actions after these events, which are ten seconds apart."""
        done = []
        for event in events:
            self.now += 10
            self.state, actions = step(self.state, self.now, event)
            done += [type(action).__name__ for action in actions if isinstance(action, _OF_THE_MOVE)]
        return done


@pytest.mark.parametrize("new", [up(number=2), up(address="10.0.0.9"), up(cluster="other")])
def test_a_running_daemon_restarts_once_the_last_lockspace_has_gone(new):
    daemon = Daemon(up(), OLD)
    assert daemon.hears(EngineDown("stopped"), new) == ["CheckRestart"]
    assert daemon.hears(ev.RestartChecked(BUSY)) == []
    assert daemon.state.wake_at <= daemon.now + 1
    assert daemon.hears(ev.Tick(), ev.RestartChecked(POSSIBLE)) == ["CheckRestart", "Exit"]


def test_a_successor_that_finds_a_lockspace_tries_again():
    daemon = Daemon(up(number=2), OLD)
    assert daemon.started == ["RemoveEntries"]
    assert daemon.hears(ev.EntriesRemoved(BUSY), OLD, ev.Tick(), ev.RestartChecked(POSSIBLE)) == [
        "CheckRestart",
        "Exit",
    ]


def test_a_successor_that_cannot_get_the_lock_does_not_restart_for_ever():
    assert Daemon(up(number=2), OLD).hears(ev.EntriesRemoved(IMPOSSIBLE), OLD, ev.Tick(), ev.Tick()) == []


@pytest.mark.parametrize("event", [up(), up(address="nonsense"), Configured(up(address="10.0.0.9").nodes)])
def test_an_unchanged_node_an_unusable_address_and_a_reload_move_nothing(event):
    assert Daemon(up(), OLD).hears(event, ev.Tick()) == []


def test_the_move_ends_when_corosync_has_the_old_identity_again():
    daemon = Daemon(up(), OLD, up(number=2))
    assert daemon.hears(up(), ev.RestartChecked(POSSIBLE), ev.Tick()) == []
