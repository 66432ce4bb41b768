"""For how long DLM traffic is excused after a cut, by the states of a simulated controller."""

from dataclasses import replace

import pytest

from ocfs2_controld.plugins.health.cuts import MAX_SECONDS, Cuts
from tests.cluster.healthy_nodes import HealthyNodes
from tests.cluster.hosts import Method
from tests.cluster.simulated import OCFS2
from tests.simulation.administration import Administration
from tests.simulation.scheduler import begin

DETECTION = 7


class Watched(Administration):
    """Three nodes with a mount. The monitor of n1 sees the state after each wait."""

    def __init__(self, method=Method.POWER):
        super().__init__(HealthyNodes(3, method, 0), lambda _: None)
        self.cluster.reconnect = dict.fromkeys(self.cluster.nodes, 45.0)
        self.cuts = Cuts()
        begin(self.cluster)
        for n in self.cluster.nodes:
            self.on_mount(n, "F", hold=False)
            self.wait(1)

    def wait(self, seconds):
        for step in (0.001, seconds - 0.001):
            self.on_seconds(step)
            state = self.cluster.nodes[1].ocfs2
            self.cuts.update(replace(state, engine=replace(state.engine, detection=DETECTION)), self.cluster.now)

    def cut(self, n, seconds):
        self.on_partition((n,))
        self.wait(seconds)
        self.on_heal()
        self.wait(1)

    def excuse(self):
        """The peers, and for how many seconds after the heal."""
        now = self.cluster.now - 1
        return set(self.cuts.excused(now)), sum(bool(self.cuts.excused(now + 0.5 + it)) for it in range(1000))


@pytest.mark.parametrize(("victim", "peers"), [(3, {3}), (1, {2, 3})])
def test_the_excuse_lasts_as_long_as_the_cut_with_its_detection(victim, peers):
    cluster = Watched()
    assert cluster.excuse() == (set(), 0)
    cluster.cut(victim, 23)
    assert cluster.excuse() == (peers, 30)


def test_it_ends_with_the_longest_pause_of_tcp():
    cluster = Watched(Method.MANUAL)
    cluster.cut(3, 900)
    assert cluster.excuse() == ({3}, MAX_SECONDS)


@pytest.mark.parametrize(("between", "seconds"), [(4, 32), (100, 17)])
def test_a_cut_that_follows_at_once_continues_the_first(between, seconds):
    cluster = Watched()
    cluster.cut(3, 10)
    cluster.wait(between)
    cluster.cut(3, 10)
    assert cluster.excuse() == ({3}, seconds)


def test_a_restarted_daemon_knows_when_the_cut_began():
    cluster = Watched()
    cluster.on_partition((3,))
    cluster.wait(20)
    cluster.on_replace(1, (OCFS2,), 1)
    cluster.on_seconds(3)
    cluster.cuts = Cuts()
    cluster.cut(3, 10)
    assert cluster.excuse() == ({3}, 40)


def test_a_new_boot_has_no_excuse():
    cluster = Watched()
    cluster.on_power_loss(3, connecting=False)
    cluster.wait(20)
    cluster.on_boot(3)
    cluster.wait(1)
    cluster.on_mount(3, "F", hold=False)
    cluster.wait(1)
    assert cluster.excuse() == (set(), 0)
