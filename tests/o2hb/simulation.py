"""Seeded histories of the engine on three nodes, with faults at any call. n4 is an observer that never fails."""

import random
from math import inf

from tests.o2hb.cluster import HeartbeatCluster, InvariantViolation
from tests.o2hb.kernel import DEAD, WRITE_TIMEOUT

OBSERVER = 4


def run(seed, faults=40):
    """Run one history and let the cluster recover; return how many nodes were disarmed after a failure."""
    chance, cluster, disarmed = random.Random(seed), HeartbeatCluster.running(OBSERVER), set()  # noqa: S311 (reproducible from the seed)
    observer = cluster.nodes[OBSERVER].process
    left = [faults]

    def disturb():
        left[0] -= 1
        _fault(cluster, chance, chance.randrange(1, OBSERVER))
        cluster.wait(chance.choice((0, 0, 1, 1, 3, 8, DEAD, 2 * DEAD)))
        disarmed.update(
            entry.boot for n, entry in cluster.roster.nodes.items() if not entry.armed and n not in cluster.nodes
        )

    def interrupt(process):
        # Calls around a message are few, and the most interesting.
        if process is not observer and left[0] > 0 and chance.random() < (0.1 if process.channel.outbox else 0.003):
            disturb()

    cluster.interrupt = interrupt
    while left[0] > 0:
        disturb()
    _recover(cluster)
    cluster.check_messages(observer)
    return len(disarmed)


def _fault(cluster, chance, number):
    node = cluster.nodes.get(number)
    if node is None:
        cluster.boot(number)
    elif node.process is None and cluster.can_start(number):
        cluster.start(number)
    elif (dice := chance.random()) < 0.2 or number not in cluster.region.beating:
        cluster.power_off(number)
    elif dice < 0.4:
        completes = chance.choice((inf, chance.randrange(WRITE_TIMEOUT)))
        cluster.delay(number, chance.choice((0, completes)), completes)
    elif dice < 0.5:
        cluster.kill(number)
        cluster.stop_heartbeat(number, force=chance.random() < 0.3)
    elif node.process is not None and node.process.channel.up:
        cluster.send(number)


def _recover(cluster):
    cluster.wait(2 * DEAD)
    for number in range(1, OBSERVER):
        # A node whose first write hangs has no timer yet, and never joins.
        if number not in cluster.region.beating or cluster.region.beating[number].write is not None:
            if number in cluster.nodes:
                cluster.power_off(number)
            cluster.boot(number)
    cluster.wait(10)
    for number, node in cluster.nodes.items():
        if node.process is None:
            cluster.start(number)
    cluster.wait(DEAD)
    if len(cluster.roster.members) != OBSERVER or len(cluster.roster.clients) != OBSERVER:
        raise InvariantViolation(f"the cluster does not form again: {cluster.roster}")
