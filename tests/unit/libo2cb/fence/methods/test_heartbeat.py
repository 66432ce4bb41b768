"""Heartbeat fencing, with the engine on the model of tests/o2hb. Its pauses let the model's time pass."""

from types import SimpleNamespace

import pytest

from libo2cb.config import Fencing
from libo2cb.engine.o2cb import ports
from libo2cb.fence.method import FenceContext, Target
from libo2cb.fence.methods import heartbeat, method_for
from tests.o2hb.cluster import HeartbeatCluster
from tests.o2hb.kernel import DEAD


@pytest.fixture
def cluster():
    return HeartbeatCluster.running(2)


@pytest.fixture
def fence(cluster, monkeypatch):
    def by_n1(number):
        monkeypatch.setattr(ports, "_sessions", [ports.Session(cluster.nodes[1].process.follower)])
        clock = SimpleNamespace(monotonic=lambda: cluster.region.now, sleep=lambda _: cluster.wait(1))
        monkeypatch.setattr(heartbeat, "time", clock)
        return method_for(Fencing(kind="heartbeat", timeout=1.0), FenceContext()).fence(Target(f"n{number}", number))

    return by_n1


def test_fence_waits_for_the_proof_beyond_a_short_timeout(cluster, fence):
    cluster.power_off(2)
    cluster.wait(DEAD + 3)
    result = fence(2)
    assert result.ok
    assert result.seconds > DEAD / 2


def test_a_member_is_not_fenced(fence):
    assert "cannot reset a node" in fence(2).problem


def test_rule_8_a_node_that_was_never_in_the_log_is_unfenced(fence):
    assert "has not joined through this control volume" in fence(3).problem


def test_rule_8_a_node_that_has_left_needs_no_fence(cluster, fence):
    cluster.nodes[2].lockspace, cluster.nodes[2].process.keeper.closing = False, True
    cluster.wait(1)
    assert (fence(2).ok, fence(2).seconds) == (True, 0)


def test_a_daemon_that_started_after_the_failure_proves_nothing(cluster, fence):
    cluster.power_off(2)
    cluster.start(1)
    cluster.wait(3 * DEAD)
    assert "did not see it beat" in fence(2).problem
