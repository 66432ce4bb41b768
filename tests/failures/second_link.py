"""Rounds in which one of two links fails, with cluster.detour. They must cost no node."""

from tests.failures.rounds import Family, RoundContext, _round
from tests.real.vm.lab.two_switches import cut_first_link

_link_round = _round(lambda plan: plan.two_links, family=Family.LINKS)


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
        cut_first_link(cluster, number)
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
    cut_first_link(cluster, *(boot.number for boot in context.nodes))
    context.nap(5, 10)
    context.power_off(victim)
    context.until_logged("life_fenced", others)
    context.checker.await_writes(others)
    context.checker.await_writes(cluster.revive())
