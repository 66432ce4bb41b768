"""Of two nodes with `expected_votes: 1`, only one that has had real quorum fences the other."""

import pytest

from ocfs2_controld.core.votes import votes_lowered
from tests.cluster.healthy_nodes import HealthyNodes
from tests.cluster.hosts import Method
from tests.cluster.simulated import CLUSTER, uuid
from tests.cluster.votequorum import TwoNodesExpectingOne
from tests.simulation.administration import Administration
from tests.simulation.scheduler import begin


def two_nodes(*mounted):
    cluster = HealthyNodes(2, Method.POWER, 0, two_node=True)
    cluster.engine = TwoNodesExpectingOne(cluster.configuration, name=CLUSTER, two_node=True)
    it = Administration(cluster, cluster.narrate)
    begin(cluster)
    for number in mounted:
        it.on_mount(number, "F", hold=False)
        it.on_seconds(1)
    return it


def restart_daemon(it, number, meanwhile=lambda: None):
    it.cluster.kill_ocfs2(number)
    meanwhile()
    it.cluster.settle()
    it.cluster.start_ocfs2(number)


def assert_n2_waits_for_an_operator(it):
    working = it.cluster.life(1)
    it.on_mount(2, "F", hold=False)
    it.on_seconds(200)
    assert it.cluster.nodes[1].power
    assert it.cluster.life(1) == working
    assert votes_lowered(it.cluster.nodes[2].ocfs2)
    assert not it.cluster.nodes[2].mounts.get("F")


@pytest.mark.parametrize("restarts", [False, True])
def test_a_node_that_boots_behind_a_broken_link_does_not_fence_the_working_one(restarts):
    it = two_nodes(1)
    it.apply("shut down", 2)
    it.on_partition((2,))
    it.on_boot(2)
    it.on_seconds(1)
    if restarts:
        restart_daemon(it, 2)
    assert_n2_waits_for_an_operator(it)


def test_neither_does_an_idle_node_whose_corosync_has_restarted_while_its_daemon_was_down():
    it = two_nodes(1)
    engine = it.cluster.engine
    restart_daemon(it, 2, lambda: (engine.stop_engine(2), engine.cut([[1], [2]]), engine.start_engine(2)))
    assert_n2_waits_for_an_operator(it)


@pytest.mark.parametrize("restart", ["never", "after the failure", "during the failure"])
def test_a_survivor_that_had_real_quorum_fences(restart):
    it = two_nodes(1, 2)
    if restart == "during the failure":
        restart_daemon(it, 1, lambda: it.on_power_loss(2, connecting=False))
    else:
        it.cluster.without_device = frozenset({1})
        it.on_power_loss(2, connecting=False)
        it.on_seconds(1)
    if restart == "after the failure":
        restart_daemon(it, 1)
    it.cluster.without_device = frozenset()
    it.on_seconds(200)
    assert set(it.cluster.nodes[1].linked(uuid("F"))) == {1}
    assert it.cluster.nodes[1].kernel.runs(uuid("F"))
