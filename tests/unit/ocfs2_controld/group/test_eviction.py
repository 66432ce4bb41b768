"""An eviction does not reach a node's next boot, however fast that is. test_compatibility.py has an older daemon."""

from dataclasses import replace

import pytest

from libo2cb.engine.port import EngineUp
from ocfs2_controld import controller
from ocfs2_controld.core.actions import Reset
from tests.cluster.simulated import uuid
from tests.simulation.token_loss import DETECTION, TokenLoss


@pytest.fixture
def cluster():
    cluster = TokenLoss(3)
    for node in cluster.nodes:
        cluster.power_on(node)
    cluster.wait(5)
    for node in cluster.nodes:
        cluster.join(node, "F")
        cluster.wait(1)
    return cluster


def expelled(cluster):
    cluster.held.add("n3 poll")
    cluster.fence_now(2, 3)


def fenced_without_a_daemon(cluster):
    cluster.kill_ocfs2(3)
    cluster.settle()
    cluster.fence_now(2, 3)
    cluster.settle()
    cluster.power_off(3)


def back_after_its_recovery(cluster):
    cluster.held.add("n3 poll")
    cluster.engine.cut([(3,)])
    cluster.wait(1)
    cluster.engine.heal()


@pytest.mark.parametrize("seconds", [1, 3, 15, DETECTION - 1, DETECTION + 1, 40])
@pytest.mark.parametrize("cause", [expelled, fenced_without_a_daemon, back_after_its_recovery])
def test_the_next_boot_stays_and_mounts(cluster, cause, seconds):
    cause(cluster)
    cluster.settle()
    assert not cluster.nodes[3].power
    assert 3 in cluster.nodes[2].ocfs2.evictions
    cluster.held.clear()
    cluster.wait(seconds)
    cluster.power_on(3)
    cluster.wait(60)
    cluster.join(3, "F")
    cluster.wait(1)
    assert cluster.evictions == []
    assert cluster.nodes[1].kernel.members(uuid("F")) == {1, 2, 3}


def test_a_fenced_node_that_stays_is_evicted_by_its_fencer(cluster):
    cluster.kill_ocfs2(3)
    cluster.settle()
    cluster.fence_now(2, 3)
    cluster.wait(DETECTION - 1)
    assert cluster.evictions == [], "it may still reset, and the request would then reach its next boot"
    cluster.wait(4)
    assert cluster.evictions == [(2, 3)]


@pytest.mark.parametrize("target", [1, 2])
def test_a_daemon_that_was_expelled_before_it_knew_its_node_id_resets_its_node(cluster, target):
    state, member = cluster.nodes[1].ocfs2, cluster.nodes[target].ocfs2.member
    up = EngineUp(state.engine.cluster, 1, state.engine.nodes)
    state = replace(state, engine=type(state.engine)(), channel=replace(state.channel, expelled=frozenset({member})))
    _, actions = controller.step(state, cluster.now, [up])
    assert (Reset("it was expelled before it could answer") in actions) == (target == 1)
