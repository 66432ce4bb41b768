"""Random walks through the transcript commands: the checks hold, and the node settles in the right state."""

from collections.abc import Sequence

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from o2cb_controld import actions as do
from o2cb_controld import controller
from o2cb_controld import events as told
from o2cb_controld.state import State
from protocol.ordering import Queued
from tests.cluster.kernel import Refusal
from tests.support.ordering_walks import LINES, possible
from tests.transcripts import ordering_world
from tests.transcripts.ordering_world import ScriptedOcfs2, World
from tests.transcripts.retelling import StoryError


@settings(max_examples=200, deadline=None)
@given(st.lists(st.sampled_from(LINES), max_size=40))
@example(["thread slow", "ocfs2 asks lock n2", "ocfs2 killed", "ocfs2 connects"])  # its grant comes too late
def test_random_walk_keeps_the_invariants_and_settles(lines: list[str]) -> None:
    world = World(ScriptedOcfs2)
    world.command("running n1 n2")
    for line in [word for step in lines for word in step.split("; ")]:
        if possible(world, line):
            try:
                world.command(line)
            except (Refusal, StoryError):
                continue  # the kernel or the script refuses it, so the step is skipped
    side = world.ocfs2
    assert isinstance(side, ScriptedOcfs2)
    for line in ("thread fast", "unpin n2", "ocfs2 reads", "ocfs2 unlinks F/n2", "ocfs2 unlinks G/n2", "ocfs2 killed"):
        try:
            world.command(line)
        except (Refusal, StoryError):
            continue
    world._dies_in_mkdir = False
    if not world.engine_up:
        world.command("engine up")
    world.command("wait 30")
    if world.state is None:  # killed, or it has ended as it was asked to
        world.command("o2cb starts")
        world.command("wait 30")
    assert world.state is not None
    assert world.state.ready, world.state.unready
    want = {n.name: n.address for n in world.configured if n.number in world.members}
    assert {n.name: n.address for n in world.kernel.nodes} == want
    assert all(n.complete for n in world.kernel.nodes)
    assert not world.kernel.flocks
    assert not world.state.slots
    assert not world.state.totals.surprises


def test_message_to_a_connection_known_to_be_closed_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    def talkative(state: State, now: float, event: told.ControllerEvent) -> tuple[State, Sequence[do.Action]]:
        after, actions = controller.step(state, now, event)
        return after, [*actions, do.SendMessage(event.connection, Queued(1, ""))] if isinstance(
            event, told.ConnectionClosed
        ) else actions

    monkeypatch.setattr(ordering_world, "step", talkative)
    world = World(ScriptedOcfs2)
    world.command("running n1 n2")
    with pytest.raises(AssertionError, match="knows that this connection is gone"):
        world.command("ocfs2 killed")
