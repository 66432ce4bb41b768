"""The order in which the survivor of two nodes restarts its lockspaces."""

import pytest

from ocfs2_controld.core.events import Call
from ocfs2_controld.drivers.dlm.stagger import GIVE_WAY_SECONDS
from tests.cluster.dlm.judged import DlmJudged
from tests.cluster.world import uuid


def two_nodes(shared):
    """n1 has A, B and C, and n2 has one of them. Returns the world, and the list of the STARTs from now on."""
    world = DlmJudged(2, two_node=True)
    for number in world.nodes:
        world.power_on(number)
    world.settle()
    for number, fs in ((1, "A"), (1, "B"), (1, "C"), (2, shared)):
        world.join(number, fs)
        world.settle()
        world.wait(1)
    started, carry_out = [], world._carry_out

    def spy(node, call):
        if call.call is Call.START:
            started.append(call.fs)
        return carry_out(node, call)

    world._carry_out = spy
    return world, started


@pytest.mark.parametrize("shared", "ABC")
def test_the_lockspace_that_the_failed_node_had_starts_first_and_the_others_at_once_after_it(shared):
    world, started = two_nodes(shared)
    world.power_off(2)
    world.settle()
    while not started:
        world.wait(GIVE_WAY_SECONDS / 4)
    assert started[0] == uuid(shared)
    assert sorted(started) == sorted(map(uuid, "ABC"))


def test_a_stuck_recovery_delays_the_other_lockspaces_only_briefly():
    world, started = two_nodes("B")
    world.pause(1, "o2cb_controld")
    world.power_off(2)
    world.settle()
    while 2 in world.nodes[1].ocfs2.local(uuid("B")).links:
        world.wait(GIVE_WAY_SECONDS / 4)
    world.wait(GIVE_WAY_SECONDS)
    assert started == [uuid("A"), uuid("C")]
