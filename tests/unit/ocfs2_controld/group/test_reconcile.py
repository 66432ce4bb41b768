"""A restarted daemon takes over what runs in its kernel, if that matches what the group needs."""

from collections.abc import Sequence

import pytest

from libo2cb.engine.port import Members
from libo2cb.events import Event, Log
from ocfs2_controld.group import views
from ocfs2_controld.group.reconcile import Outcome
from protocol.frozen import replace
from protocol.group import Statement, View
from tests.cluster.judged import Judged
from tests.cluster.world import uuid

F = uuid("F")


@pytest.fixture
def world() -> Judged:
    """Of three nodes n1 and n2 have F mounted, and n2's daemon has just been killed."""
    world = Judged(3)
    for n in world.nodes:
        world.power_on(n)
    world.settle()
    for n in (1, 2):
        world.client(n, "F")
        world.settle()
    world.kill_ocfs2(2)
    world.settle()
    return world


def heard(world: Judged, number: int, monkeypatch: pytest.MonkeyPatch) -> list[Event]:
    """Record what this node's ocfs2_controld logs about its groups from now on."""
    said: list[Event] = []
    real = world._note

    def note(node: object, daemon: str, entry: Log) -> None:
        if getattr(node, "number", 0) == number and entry.event.startswith("group_"):
            said.append(entry.event)
        real(node, daemon, entry)  # type: ignore[arg-type]

    monkeypatch.setattr(world, "_note", note)
    return said


def test_group_keeps_running_if_the_kernel_matches_the_last_start(
    world: Judged, monkeypatch: pytest.MonkeyPatch
) -> None:
    here, there = heard(world, 2, monkeypatch), heard(world, 1, monkeypatch)
    world.start_ocfs2(2)
    world.settle()
    assert here == [Event.GROUP_RAN_ON]
    assert there == []


def test_missing_link_makes_all_members_start_again(world: Judged, monkeypatch: pytest.MonkeyPatch) -> None:
    node = world.nodes[2]
    node.kernel = replace(node.kernel, links=node.kernel.links - {(F, "n1")})
    said = heard(world, 2, monkeypatch)
    monkeypatch.setattr(
        world, "judge", lambda: None
    )  # until then n2 writes without a link to n1, which the test caused
    world.start_ocfs2(2)
    world.settle()
    assert said == [Event.GROUP_STARTED, Event.GROUP_FINISHED]
    assert set(node.linked(F)) == {1, 2}


def test_adopted_group_counts_as_stopped_after_quorum_is_lost(world: Judged) -> None:
    world.held.update({"n1 ocfs2_controld", "n2 ocfs2_controld", "n3 ocfs2_controld"})
    world.start_ocfs2(2)
    state = world.nodes[2].ocfs2
    assert state is not None
    assert state.local(F).found_running
    world.ocfs2(2, Members(world.engine.engines[2].ring, False, (2,), (), (1, 3)))
    state = world.nodes[2].ocfs2
    assert state is not None
    assert not state.local(F).found_running


def test_daemon_returning_during_a_failure_must_stop_first(world: Judged, monkeypatch: pytest.MonkeyPatch) -> None:
    """n2's kernel kept running without its daemon.

    With a driver that freezes, n1 must not start until that has stopped.
    """
    world.start_ocfs2(2)
    world.settle()
    world.client(3, "F")
    world.settle()
    world.kill_ocfs2(2)
    world.settle()
    world.power_off(3)
    world.settle()
    owing: list[set[int]] = []
    real = views.reconcile

    def reconcile(view: View, statements: Sequence[Statement], *more) -> Outcome:
        outcome = real(view, statements, *more)
        owing.append({x.node for x in outcome.table.groups[F].unstopped})
        return outcome

    monkeypatch.setattr(views, "reconcile", reconcile)
    world.start_ocfs2(2)
    world.settle()
    assert {2} in owing
    assert set(world.nodes[2].linked(F)) == {1, 2}
