"""Two nodes are partitioned, and each has quorum. A fence device acts even if its caller has been powered off."""

import random
from dataclasses import replace

import pytest

from tests.cluster.invariants import InvariantCluster
from tests.cluster.simulated import uuid

DELAY = 20.0


class TwoNodes(InvariantCluster):
    def __init__(self, seed, delay=DELAY, survivor=""):
        super().__init__(2, two_node=True, careful=True)
        self.chance = random.Random(seed)  # noqa: S311 (reproducible from the seed)
        self.manual_fences = True
        self.join_delay = 30.0
        self.chosen = {"fence_delay_seconds": delay, "survivor": survivor}
        self.acts_at = {}
        for number in self.nodes:
            self.power_on(number)
        self.settle()

    def start_ocfs2(self, number):
        super().start_ocfs2(number)
        state = self.nodes[number].ocfs2
        state.settings = replace(state.settings, **self.chosen)

    def mount(self):
        for number in self.nodes:
            self.client(number, "F")
        self.settle()

    def run(self, seconds):
        """Run all steps in random order; a device takes 3 to 12 s. Return the nodes that are on."""
        end = self.now + seconds
        while self.now < end:
            while found := self.choices():
                self.do(self.chance.choice(found))
                self.check_invariants()
            for asked in self.fences:
                self.acts_at.setdefault(asked, self.now + self.chance.uniform(3, 12))
            self.now = min(at for at in (end, *self.wakes(), *self.acts_at.values()) if at > self.now)
            for asked in [asked for asked, at in self.acts_at.items() if at <= self.now]:
                del self.acts_at[asked]
                self.fence_done(self.fences.index(asked), ok=True)
            self.tick()
        return [number for number, node in self.nodes.items() if node.power]

    def cut(self):
        """Partition the nodes; one of them learns of it up to 2 s later."""
        self.held = {f"n{self.chance.choice((1, 2))} ocfs2_controld"}
        self.engine.cut([[1], [2]])
        self.run(self.chance.uniform(0, 2))
        self.held = set()


@pytest.mark.long
def test_exactly_one_node_survives_each_of_a_hundred_partitions():
    for seed in range(100):
        named, number = [("", 1), ("n2", 2), ("N2", 2), ("nobody", 1)][seed % 4]
        cluster = TwoNodes(seed, survivor=named)
        cluster.mount()
        cluster.cut()
        assert cluster.run(60) == [number], seed
        assert cluster.nodes[number].ocfs2.local(uuid("F")).running, seed


def test_without_the_delay_both_nodes_are_powered_off():
    cluster = TwoNodes(0, delay=0.0)
    cluster.mount()
    cluster.cut()
    assert cluster.run(60) == []


def test_a_survivor_that_dies_is_fenced_after_the_delay():
    cluster = TwoNodes(0)
    cluster.mount()
    cluster.power_off(1)
    cluster.run(DELAY - 1)
    assert not cluster.fences
    assert not cluster.nodes[2].ocfs2.local(uuid("F")).running
    cluster.run(15)
    assert cluster.nodes[2].ocfs2.local(uuid("F")).running


@pytest.mark.parametrize("later", [1, 100])
def test_one_node_survives_if_the_daemons_start_while_partitioned(later):
    cluster = TwoNodes(0)
    for number in (1, 2):
        cluster.kill_ocfs2(number)
    cluster.cut()
    for number in (1, 2):
        cluster.start_ocfs2(number)
    cluster.run(later)
    cluster.mount()
    assert cluster.run(90) == [1]
