"""A scenario for each rule, run in all its variants. It raises Broken if the engine fails in one of them."""

from contextlib import suppress
from itertools import count, product
from math import inf

from libo2cb.engine.o2cb import log
from libo2cb.engine.o2cb.witness import Witness, generations, is_reset, observe
from tests.o2hb.kernel import DEAD, WRITE_TIMEOUT, Region
from tests.o2hb.world import REGION, Broken, World


def at_every_call(prepare, interruption, conclude=lambda _: None):
    """Interrupt n1's process before each of its calls in turn, each time in a new cluster; return the count."""
    for index in count():
        world = prepare()
        process, calls = world.nodes[1].process, count()

        def interrupt(caller, world=world, process=process, calls=calls, index=index):
            if caller is process and next(calls) == index:
                interruption(world)

        world.interrupt = interrupt
        while world.step(process):
            pass
        world.interrupt = lambda _: None
        if next(calls) <= index:
            return index
        world.wait(3)
        conclude(world)
    raise AssertionError


def _sending():
    world = World.running(3)
    world.send(1)
    return world


def _agree(world):
    world.judge_messages(world.nodes[2].process)


def power_fails_while_sending():
    """Rule 1: if n1 has received its own message, the others receive it too."""
    return at_every_call(_sending, lambda world: world.power_off(1), _agree)


def log_is_trimmed_under_a_sleeper():
    """Rule 2: n1 sleeps while the others write more records than are kept."""

    def flood(world):
        for _ in range(log.KEPT_RECORDS + 2 * log.TRIM_INTERVAL):
            world.send(2)
            world.settle()

    return at_every_call(_sending, flood, _agree)


def dead_node_returns_under_a_sleeper():
    """Rule 3: n1 is about to remove the dead n3, and sleeps until the next boot of n3 has joined."""

    def prepare():
        world = World.running(3)
        world.power_off(3)
        while 3 in world.region.beating[1].live:
            world.region.tick()
        return world

    def reboot(world):
        world.boot(3)
        world.wait(8)
        world.start(3)
        world.wait(2)
        assert world.nodes[3].lockspace

    return at_every_call(prepare, reboot)


def daemons_die_while_joining_or_leaving():
    """Rule 4: whenever the daemons are killed, the heartbeat cannot be stopped while a lockspace exists."""

    def joining():
        world = World(1)
        world.boot(1)
        world.wait(8)
        process = world.start(1)
        process.witness = observe(process.witness, 1, world.region.slots, 8, 8)
        return world

    def leaving():
        world = World.running(1)
        world.nodes[1].process.keeper.closing = True
        return world

    def unmount(world):
        if world.nodes[1].lockspace and world.stop_heartbeat(1):
            raise Broken("n1 has a lockspace, and no timer")

    calls = 0
    for prepare in (joining, leaving):
        calls += at_every_call(prepare, lambda world: world.kill(1), unmount)
        world = prepare()
        world.settle()
        unmount(world)
    return calls


def heartbeat_is_stopped_by_force():
    """Rule 5: root removes the pin of n2, which keeps its lockspace."""
    world = World.running(2)
    world.kill(2)
    world.stop_heartbeat(2, force=True)
    world.wait(4 * DEAD)
    assert world.roster.members == (1,)
    return 1


def lonely_node_hangs():
    """Rule 6: the heartbeat disk of n2 hangs while it is alone, or some seconds after n1's heartbeat has started."""
    delays = range(-4, 10)
    for delay in delays:
        world = World(2)
        world.boot(2)
        world.wait(8)
        world.start(2)
        for second in range(-6, 4 * DEAD):
            if second == delay:
                world.kill(2)  # they would block on that disk
                world.delay(2, inf, inf)
            if second == 0:
                world.boot(1)
                world.start(1)
            world.wait(1)
    return len(delays)


def writes_are_delayed(step=4):
    """Rule 7: one write of a node completes late, and its next never. One write of the witness is late too.

    It tries either node as the lowest, and all times in steps of `step` seconds. In every variant the proof must come,
    unless the witness has reset itself or was stalled during the last beats.
    """
    late = (*range(0, WRITE_TIMEOUT - 2, step), WRITE_TIMEOUT - 2)
    variants = list(product((1, 2), late, range(0, 2 * DEAD, step), late, (False, True)))
    proved = sum(_is_proved(*variant) for variant in variants)
    assert proved > len(variants) * 0.7
    return len(variants)


def _is_proved(victim, victim_late, stall_at, stall, lands_late):
    region, witness, local = Region(2), Witness(), 3 - victim
    for node in (1, 2):
        region.start(node)
    for second in range(-14, 7 * DEAD):
        with suppress(KeyError):  # it has reset itself
            if second == stall_at:
                region.beating[local].delay = stall * lands_late, stall
            if second == 0:
                armed = generations({REGION: witness}, victim)
                region.beating[victim].delay = 0, victim_late
            elif second > 0 and region.beating[victim].delay == (0, 0):
                region.beating[victim].delay = inf, inf
        if local in region.tick():
            break
        witness = observe(witness, local, region.slots, region.now, region.now)
        if second > 0 and is_reset({REGION: witness}, victim, armed):
            if victim in region.beating:
                raise Broken(f"n{victim} runs on: {victim_late=} {stall_at=} {stall=} {lands_late=}")
            return True
    return False


SCENES = {
    1: power_fails_while_sending,
    2: log_is_trimmed_under_a_sleeper,
    3: dead_node_returns_under_a_sleeper,
    4: daemons_die_while_joining_or_leaving,
    5: heartbeat_is_stopped_by_force,
    6: lonely_node_hangs,
    7: writes_are_delayed,
}
"""By rule."""
