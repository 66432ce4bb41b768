"""Rounds in which a node is fenced and alive, or boots while its fence is still running."""

from tests.failures.rounds import Family, RoundContext, _round
from tests.real.vm.lab.corosync import OCFS2


@_round(
    lambda plan: plan.reservations and plan.nodes == 3 and not plan.is_site,
    family=Family.NETWORK,
    prolonged="No node keeps its mounts through the round.",
)
def mount_unknown_to_an_idle_node(context: RoundContext) -> None:
    """An idle node has seen the others shut down. They fence it and mount, and it then meets one that has rebooted."""
    cluster, (idle, rebooted, hidden) = context.cluster, context.nodes
    cluster.end_work(idle)
    cluster.run(idle.number, cluster.volumes.deactivate()).check()
    for boot in (hidden, rebooted):
        cluster.shut_down(boot)
    context.harm([idle])
    cluster.isolate([idle.number])
    context.checker.await_writes(cluster.revive())
    writer = cluster.node(hidden.number)
    context.harm([writer])
    context.power_off(cluster.node(rebooted.number))
    cluster.isolate([rebooted.number])
    (newcomer,) = cluster.revive()
    context.checker.await_writes([newcomer])
    cluster.until("the hidden writer has lost its key, and resets", lambda: not writer.lives)
    cluster.heal()
    context.checker.await_writes(cluster.revive())
    context.power_off(idle)  # as its status asks


@_round(
    lambda plan: plan.method == "power" and plan.nodes > 2,
    family=Family.POWER,
    prolonged="The fence hangs until the node has booted again.",
)
def reboot_while_a_device_hangs(context: RoundContext) -> None:
    """The new boot must not mount before the first level has failed, and the second level must spare it."""
    cluster, victim, others = context.cluster, context.nodes[0], context.nodes[1:]

    def calls():
        return [ask for boot in others for ask in (boot.guest.out / "fence").glob(f"n{victim.number}.*.ask")]

    def is_held_back() -> bool:
        assert not again.jobs, "the new boot has mounted while a fence against it was running"
        return any("may still act" in str(line.get("cause")) for line in cluster.lines(again.number, OCFS2))

    cluster.strip.acts.clear()
    try:
        context.power_off(victim)
        cluster.until("the first device is called", calls)
        (again,) = cluster.revive()
        cluster.until(
            "the new boot waits, or the call times out",
            lambda: context.has_logged("fence_answered", others) or is_held_back(),
        )
        for ask in calls():
            ask.unlink()  # the agent returns, and its status then shows that it has failed
    finally:
        cluster.strip.acts.set()
    context.until_logged("fence_answered", others)
    context.checker.await_writes([again])
