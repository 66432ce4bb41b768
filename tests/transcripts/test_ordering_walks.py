"""Random walks through the transcript commands: the checks hold, and the node settles in the right state."""

from collections.abc import Sequence

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from o2cb_controld import actions as do
from o2cb_controld import controller
from o2cb_controld import events as ev
from o2cb_controld.state import State
from protocol.ordering import Queued
from tests.cluster.kernel import Refusal
from tests.support.ordering_walks import LINES, possible
from tests.transcripts import ordering_node
from tests.transcripts.ordering_node import OrderingNode, ScriptedOcfs2
from tests.transcripts.regeneration import TranscriptError


@settings(max_examples=200, deadline=None)
@given(st.lists(st.sampled_from(LINES), max_size=40))
@example(["thread slow", "ocfs2 asks lock n2", "ocfs2 killed", "ocfs2 connects"])  # its grant comes too late
def test_random_walk_keeps_the_invariants_and_settles(lines: list[str]) -> None:
    cluster = OrderingNode(ScriptedOcfs2)
    cluster.command("running n1 n2")
    for line in [word for step in lines for word in step.split("; ")]:
        if possible(cluster, line):
            try:
                cluster.command(line)
            except (Refusal, TranscriptError):
                continue  # the kernel or the script refuses it, so the step is skipped
    side = cluster.ocfs2
    assert isinstance(side, ScriptedOcfs2)
    for line in ("thread fast", "unpin n2", "ocfs2 reads", "ocfs2 unlinks F/n2", "ocfs2 unlinks G/n2", "ocfs2 killed"):
        try:
            cluster.command(line)
        except (Refusal, TranscriptError):
            continue
    cluster._dies_in_mkdir = False
    if not cluster.engine_up:
        cluster.command("engine up")
    cluster.command("wait 30")
    if cluster.state is None:  # killed, or it has ended as it was asked to
        cluster.command("o2cb starts")
        cluster.command("wait 30")
    assert cluster.state is not None
    assert cluster.state.ready, cluster.state.unready
    want = {n.name: n.address for n in cluster.configured if n.number in cluster.members}
    assert {n.name: n.address for n in cluster.kernel.nodes} == want
    assert all(n.complete for n in cluster.kernel.nodes)
    assert not cluster.kernel.flocks
    assert not cluster.state.slots
    assert not cluster.state.totals.surprises


def test_message_to_a_connection_known_to_be_closed_is_detected(monkeypatch: pytest.MonkeyPatch) -> None:
    def talkative(state: State, now: float, event: ev.ControllerEvent) -> tuple[State, Sequence[do.Action]]:
        after, actions = controller.step(state, now, event)
        return after, [*actions, do.SendMessage(event.connection, Queued(1, ""))] if isinstance(
            event, ev.ConnectionClosed
        ) else actions

    monkeypatch.setattr(ordering_node, "step", talkative)
    cluster = OrderingNode(ScriptedOcfs2)
    cluster.command("running n1 n2")
    with pytest.raises(AssertionError, match="knows that this connection is gone"):
        cluster.command("ocfs2 killed")
