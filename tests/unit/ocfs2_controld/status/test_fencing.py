"""What status shows while fencing is deferred. It never advises powering off a node that may be healthy."""

import pytest

from libo2cb.status.facts import Facts
from libo2cb.status.screens import joining, status
from ocfs2_controld.core.events import FencingReadiness, SelfFenced
from ocfs2_controld.core.settings import FencingKind
from tests.cluster.dlm.world import DlmWorld
from tests.cluster.world import uuid
from tests.support.manual import DOCS, blocks
from tests.support.reports import report


def running(size=3, mounted=(1, 2), **options):
    world = DlmWorld(size, **options)
    world.restart, world.manual_fences = 30.0, True
    for number in world.nodes:
        world.power_on(number)
    for number in mounted:
        world.settle()
        world.client(number, "F")
    world.settle()
    return world


def screen(world, number=1):
    world.wait(6)
    return " ".join(" ".join(status(Facts(ocfs2=report(world, number)))).split())


@pytest.mark.parametrize("fencing", [FencingKind.COMMAND, FencingKind.MANUAL])
@pytest.mark.parametrize("number", [1, 3])
def test_a_stopped_corosync_is_waited_for(fencing, number):
    world = running(fencing=fencing)
    world.engine.stop_engine(2)
    shown = screen(world, number)
    assert "n2's corosync was stopped" in shown
    assert "fenced in 24 s" in shown
    assert "power n2 off" not in shown
    assert "fence ack" not in shown


@pytest.mark.parametrize(
    ("fencing", "failure"),
    [(FencingKind.COMMAND, "restart"), (FencingKind.MANUAL, "restart"), (FencingKind.MANUAL, "partition")],
)
def test_a_node_that_is_back_in_corosync_has_the_grace_time_to_answer(fencing, failure):
    world = running(fencing=fencing)
    if failure == "restart":
        world.engine.stop_engine(2)
    else:
        world.engine.cut([[1, 3], [2]])
    world.wait(6)
    world.kill_ocfs2(2)
    if failure == "restart":
        world.engine.start_engine(2)
    else:
        world.engine.heal()
    shown = screen(world)
    assert "n2 is a member again" in shown
    assert "power n2 off" not in shown
    assert "fence ack" not in shown
    world.wait(world.grace)
    assert "member again" not in screen(world)


@pytest.mark.parametrize(("mounted", "verdict"), [((1, 2), "FROZEN"), ((), "ACTION")])
def test_lowered_expected_votes_show_both_ways_to_continue(mounted, verdict):
    world = running(2, mounted)
    world.engine.cut([[1], [2]])
    world.lower_votes(1)
    shown = screen(world)
    assert shown.startswith((verdict, "STOPPED") if mounted else verdict), shown
    assert "ocfs2_ctl fence ack n2" in shown
    assert "ocfs2_ctl fence now n2" in shown


@pytest.mark.parametrize("fencing", [FencingKind.COMMAND, FencingKind.MANUAL])
def test_a_fenced_node_reports_it_and_does_not_fence_the_survivor(fencing):
    world = running(2, (1,), two_node=True, fencing=fencing)
    world.ocfs2(2, SelfFenced("its key is gone"))
    world.engine.cut([[1], [2]])
    shown = screen(world, 2)
    assert "this node is fenced: its key is gone" in shown
    assert "reboot this node" in shown
    assert "power n1 off" not in shown
    assert "fence ack" not in shown
    assert (2, 1) not in world.fences


def test_a_fencing_method_that_is_not_ready_asks_for_action():
    world = running()
    world.ocfs2(1, FencingReadiness("scsi", "its key is missing", "run ocfs2_ctl fence unfence"))
    shown = screen(world)
    assert shown.startswith("ACTION"), shown
    assert "run ocfs2_ctl fence unfence" in shown


def test_a_waiting_mount_shows_what_the_manual_says():
    world = DlmWorld(3)
    world.power_on(1)
    world.settle()
    world.client(1, "F")
    world.wait(7)
    lines = joining(Facts(ocfs2=report(world, 1)), uuid("F"), 7)
    assert lines == dict(blocks(DOCS / "commands.md"))["text waiting"].splitlines()
