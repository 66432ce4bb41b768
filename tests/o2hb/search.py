"""A scenario for each rule, run in all its variants. It raises InvariantViolation if the engine fails in one."""

from contextlib import suppress
from itertools import count, product
from math import inf

from libo2cb.engine.o2cb import log
from libo2cb.engine.o2cb.witness import Witness, generations, is_reset, observe
from tests.o2hb.cluster import REGION, HeartbeatCluster, InvariantViolation
from tests.o2hb.kernel import DEAD, WRITE_TIMEOUT, Region


def at_every_call(prepare, interruption, conclude=lambda _: None):
    """Interrupt n1's process before each of its calls in turn, each time in a new cluster; return the count."""
    for index in count():
        cluster = prepare()
        process, calls = cluster.nodes[1].process, count()

        def interrupt(caller, cluster=cluster, process=process, calls=calls, index=index):
            if caller is process and next(calls) == index:
                interruption(cluster)

        cluster.interrupt = interrupt
        while cluster.step(process):
            pass
        cluster.interrupt = lambda _: None
        if next(calls) <= index:
            return index
        cluster.wait(3)
        conclude(cluster)
    raise AssertionError


def _sending():
    cluster = HeartbeatCluster.running(3)
    cluster.send(1)
    return cluster


def _agree(cluster):
    cluster.check_messages(cluster.nodes[2].process)


def power_fails_while_sending():
    """Rule 1: if n1 has received its own message, the others receive it too."""
    return at_every_call(_sending, lambda cluster: cluster.power_off(1), _agree)


def log_is_trimmed_under_a_sleeper():
    """Rule 2: n1 sleeps while the others write more records than are kept."""

    def flood(cluster):
        for _ in range(log.KEPT_RECORDS + 2 * log.TRIM_INTERVAL):
            cluster.send(2)
            cluster.settle()

    return at_every_call(_sending, flood, _agree)


def dead_node_returns_under_a_sleeper():
    """Rule 3: n1 is about to remove the dead n3, and sleeps until the next boot of n3 has joined."""

    def prepare():
        cluster = HeartbeatCluster.running(3)
        cluster.power_off(3)
        while 3 in cluster.region.beating[1].live:
            cluster.region.tick()
        return cluster

    def reboot(cluster):
        cluster.boot(3)
        cluster.wait(8)
        cluster.start(3)
        cluster.wait(2)
        assert cluster.nodes[3].lockspace

    return at_every_call(prepare, reboot)


def daemons_die_while_joining_or_leaving():
    """Rule 4: whenever the daemons are killed, the heartbeat cannot be stopped while a lockspace exists."""

    def joining():
        cluster = HeartbeatCluster(1)
        cluster.boot(1)
        cluster.wait(8)
        process = cluster.start(1)
        process.witness = observe(process.witness, 1, cluster.region.slots, 8, 8)
        return cluster

    def leaving():
        cluster = HeartbeatCluster.running(1)
        cluster.nodes[1].process.keeper.closing = True
        return cluster

    def unmount(cluster):
        if cluster.nodes[1].lockspace and cluster.stop_heartbeat(1):
            raise InvariantViolation("n1 has a lockspace, and no timer")

    calls = 0
    for prepare in (joining, leaving):
        calls += at_every_call(prepare, lambda cluster: cluster.kill(1), unmount)
        cluster = prepare()
        cluster.settle()
        unmount(cluster)
    return calls


def heartbeat_is_stopped_by_force():
    """Rule 5: root removes the pin of n2, which keeps its lockspace."""
    cluster = HeartbeatCluster.running(2)
    cluster.kill(2)
    cluster.stop_heartbeat(2, force=True)
    cluster.wait(4 * DEAD)
    assert cluster.roster.members == (1,)
    return 1 + heartbeat_restarts_without_a_reboot()


def heartbeat_restarts_without_a_reboot():
    """Rule 5: the heartbeat disk of n2 stalls, and root restarts its heartbeat before the timer has reset it."""
    variants = list(product(range(0, WRITE_TIMEOUT - 2, 2), (0, 4, DEAD), (False, True)))
    for stall, pause, stop_is_written in variants:
        cluster = HeartbeatCluster.running(2)
        restart_heartbeat(cluster, stall, pause, stop_is_written=stop_is_written)
        cluster.wait(3 * DEAD)
        assert cluster.nodes[2].lockspace
    return len(variants)


def restart_heartbeat(cluster, stall, pause, *, stop_is_written):
    """Stall the heartbeat of n2 for some seconds, stop it, and start it again after a pause. It keeps its lockspace."""
    cluster.kill(2)
    cluster.delay(2, inf, inf)
    cluster.wait(stall)
    cluster.stop_heartbeat(2, force=True, written=stop_is_written)
    cluster.wait(pause)
    cluster.region.start(2)


def lonely_node_hangs():
    """Rule 6: the heartbeat disk of n2 hangs while it is alone, or some seconds after n1's heartbeat has started."""
    delays = range(-4, 10)
    for delay in delays:
        cluster = HeartbeatCluster(2)
        cluster.boot(2)
        cluster.wait(8)
        cluster.start(2)
        for second in range(-6, 4 * DEAD):
            if second == delay:
                cluster.kill(2)  # they would block on that disk
                cluster.delay(2, inf, inf)
            if second == 0:
                cluster.boot(1)
                cluster.start(1)
            cluster.wait(1)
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
                raise InvariantViolation(f"n{victim} runs on: {victim_late=} {stall_at=} {stall=} {lands_late=}")
            return True
    return False


SCENARIOS = {
    1: power_fails_while_sending,
    2: log_is_trimmed_under_a_sleeper,
    3: dead_node_returns_under_a_sleeper,
    4: daemons_die_while_joining_or_leaving,
    5: heartbeat_is_stopped_by_force,
    6: lonely_node_hangs,
    7: writes_are_delayed,
}
"""By rule."""
