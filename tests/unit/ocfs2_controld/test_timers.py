"""When the controller asks for its next tick."""

import pytest

from libo2cb.engine.port import ChannelMember
from libo2cb.events import Event, Log
from ocfs2_controld import controller, timers
from ocfs2_controld.core.cluster import Channel
from ocfs2_controld.core.events import Tick
from tests.unit.ocfs2_controld.plugin_support import state_of


def test_a_tick_at_the_very_time_of_its_timer_logs_the_wait_and_asks_for_the_next():
    since = 60.01
    state = state_of(ChannelMember(1, 100))
    state.channel = Channel(since=since)
    now = timers.next_wake(state, since)
    assert now - since < state.settings.report_after, "this test needs times that round down"
    state, actions = controller.step(state, now, [Tick()])
    assert Event.WAITING in [action.event for action in actions if isinstance(action, Log)]
    assert timers.next_wake(state, now) == pytest.approx(now + state.settings.report_after)
