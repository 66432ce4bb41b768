"""The order in which the survivor of two nodes restarts its lockspaces."""

import pytest

from ocfs2_controld.core.events import Call
from ocfs2_controld.drivers.dlm.stagger import GIVE_WAY_SECONDS
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.simulated import uuid


def two_nodes(shared):
    """n1 has A, B and C, and n2 has one of them. Returns the cluster, and the list of the STARTs from now on."""
    cluster = DlmCheckedCluster(2, two_node=True)
    for number in cluster.nodes:
        cluster.power_on(number)
    cluster.settle()
    for number, fs in ((1, "A"), (1, "B"), (1, "C"), (2, shared)):
        cluster.join(number, fs)
        cluster.settle()
        cluster.wait(1)
    started, carry_out = [], cluster._carry_out

    def spy(node, call):
        if call.call is Call.START:
            started.append(call.fs)
        return carry_out(node, call)

    cluster._carry_out = spy
    return cluster, started


@pytest.mark.parametrize("shared", "ABC")
def test_the_lockspace_that_the_failed_node_had_starts_first_and_the_others_at_once_after_it(shared):
    cluster, started = two_nodes(shared)
    cluster.power_off(2)
    cluster.settle()
    while not started:
        cluster.wait(GIVE_WAY_SECONDS / 4)
    assert started[0] == uuid(shared)
    assert sorted(started) == sorted(map(uuid, "ABC"))


def test_a_stuck_recovery_delays_the_other_lockspaces_only_briefly():
    cluster, started = two_nodes("B")
    cluster.pause(1, "o2cb_controld")
    cluster.power_off(2)
    cluster.settle()
    while 2 in cluster.nodes[1].ocfs2.local(uuid("B")).links:
        cluster.wait(GIVE_WAY_SECONDS / 4)
    cluster.wait(GIVE_WAY_SECONDS)
    assert started == [uuid("A"), uuid("C")]
