"""Seeded histories of the engine on three nodes, with faults at any call. n4 is an observer that never fails."""

import random
from math import inf

from tests.o2hb.kernel import DEAD, WRITE_TIMEOUT
from tests.o2hb.world import Broken, World

OBSERVER = 4


def run(seed, faults=40):
    """Run one history and let the cluster recover; return how many nodes were disarmed after a failure."""
    chance, world, disarmed = random.Random(seed), World.running(OBSERVER), set()  # noqa: S311 (reproducible from the seed)
    observer = world.nodes[OBSERVER].process
    left = [faults]

    def disturb():
        left[0] -= 1
        _fault(world, chance, chance.randrange(1, OBSERVER))
        world.wait(chance.choice((0, 0, 1, 1, 3, 8, DEAD, 2 * DEAD)))
        disarmed.update(
            entry.boot for n, entry in world.roster.nodes.items() if not entry.armed and n not in world.nodes
        )

    def interrupt(process):
        # Calls around a message are few, and the most interesting.
        if process is not observer and left[0] > 0 and chance.random() < (0.1 if process.channel.outbox else 0.003):
            disturb()

    world.interrupt = interrupt
    while left[0] > 0:
        disturb()
    _recover(world)
    world.judge_messages(observer)
    return len(disarmed)


def _fault(world, chance, number):
    node = world.nodes.get(number)
    if node is None:
        world.boot(number)
    elif node.process is None and world.can_start(number):
        world.start(number)
    elif (dice := chance.random()) < 0.2 or number not in world.region.beating:
        world.power_off(number)
    elif dice < 0.4:
        completes = chance.choice((inf, chance.randrange(WRITE_TIMEOUT)))
        world.delay(number, chance.choice((0, completes)), completes)
    elif dice < 0.5:
        world.kill(number)
        world.stop_heartbeat(number, force=chance.random() < 0.3)
    elif node.process is not None and node.process.channel.up:
        world.send(number)


def _recover(world):
    world.wait(2 * DEAD)
    for number in range(1, OBSERVER):
        # A node whose first write hangs has no timer yet, and never joins.
        if number not in world.region.beating or world.region.beating[number].write is not None:
            if number in world.nodes:
                world.power_off(number)
            world.boot(number)
    world.wait(10)
    for number, node in world.nodes.items():
        if node.process is None:
            world.start(number)
    world.wait(DEAD)
    if len(world.roster.members) != OBSERVER or len(world.roster.clients) != OBSERVER:
        raise Broken(f"the cluster does not form again: {world.roster}")
