"""Clusters with two links and cluster.detour, and the rounds in which one link fails. They must cost no node."""

from dataclasses import replace

from tests.failures.cluster import Cluster
from tests.failures.rounds import Family, RoundContext, _round
from tests.real.vm.lab.two_switches import NETWORKS, TwoSwitches


def has_two_links(plan):
    """Half of the series that do not need their further cards for iSCSI."""
    return not plan.paths and plan.seed % 2 == 1


class _WithKnet(TwoSwitches):
    def __init__(self, lab, rig):
        super().__init__(lab, replace(rig, transport="knet", networks=NETWORKS))


class TwoLinkCluster(Cluster, _WithKnet):
    """In the other rounds, a partition is one of both networks."""

    def isolate(self, numbers):
        numbers = list(numbers)
        super().isolate(numbers)
        self.lab.network.move(numbers, 1, card=1)

    def heal(self):
        super().heal()
        self.lab.network.move(self.guests, 0, card=1)


_link_round = _round(has_two_links, family=Family.LINKS)


def _keep_writing(context: RoundContext) -> None:
    """For longer than timeouts.stuck, which would have a node fenced that the detour does not reach."""
    context.nap(35, 45)
    context.checker.await_writes(context.nodes)


@_link_round
def loss_of_a_switch(context: RoundContext) -> None:
    card = context.chance.choice((0, 0, 1))
    for boot in context.nodes:
        context.cluster.lab.network.move([boot.number], boot.number, card)
    _keep_writing(context)


@_link_round
def loss_of_a_cable(context: RoundContext) -> None:
    """Or the interface is set down, which also removes its routes."""
    cluster, number = context.cluster, context.nodes[0].number
    if context.chance.random() < 0.5:
        cluster.cut(number)
    else:
        cluster.run(number, "ip link set eth0 down").check()
    _keep_writing(context)
    cluster.run(number, "ip link set eth0 up").check()


@_link_round
def flapping_cable(context: RoundContext) -> None:
    for turn in range(9):
        context.cluster.lab.network.move([context.nodes[0].number], (turn + 1) % 2)
        context.nap(3, 5)


@_link_round
def failure_and_mount_without_the_first_switch(context: RoundContext) -> None:
    cluster, (victim, *others) = context.cluster, context.nodes
    cluster.cut(*(boot.number for boot in context.nodes))
    context.nap(5, 10)
    context.power_off(victim)
    context.until_logged("life_fenced", others)
    context.checker.await_writes(others)
    context.checker.await_writes(cluster.revive())
