"""Rounds in which nodes come back while the array takes 1 to 3 s for each write, as after the loss of its cache.

The usual jobs rest meanwhile. They change too few inodes to show a journal that is replayed twice.
"""

import threading
from collections.abc import Sequence

from tests.failures.cluster import PATIENCE, Boot
from tests.failures.rounds import Family, RoundContext, _round
from tests.support import replayed_files

_SLOW = "The array takes seconds for each write."


@_round(lambda plan: plan.paths and not plan.is_site, family=Family.SEVERAL, prolonged=_SLOW)
def power_cut_with_a_slow_array(context: RoundContext) -> None:
    _fail_and_return(context, context.nodes)


@_round(lambda plan: plan.reservations and not plan.is_site, family=Family.POWER, prolonged=_SLOW)
def return_before_the_fence_with_a_slow_array(context: RoundContext) -> None:
    """The node boots while it is being fenced, and so mounts just when its journal is being replayed."""
    _fail_and_return(context, context.nodes[:1])


def _fail_and_return(context: RoundContext, victims: Sequence[Boot]) -> None:
    cluster, point = context.cluster, context.cluster.volumes.all[0].point
    directories = {it.number: f"{point}/slow-{len(cluster.boots)}-n{it.number}" for it in victims}
    synced: list[int] = []
    together = threading.Barrier(len(victims))

    def append(boot: Boot) -> None:
        script = "".join(f"({replayed_files.append(each, boot.number)}) & " for each in directories.values())
        synced.append(cluster.run(boot.number, f"{script}wait").check().count("synced"))

    def come_back(boot: Boot) -> None:
        cluster.enter(boot)
        together.wait(PATIENCE)  # a node that comes seconds later finds the journal clean
        cluster.mount_volumes(boot.number)
        append(boot)

    cluster.each(cluster.end_jobs, context.nodes)
    for command in (replayed_files.create, replayed_files.leave_in_journal):
        cluster.each(lambda n, command=command: cluster.run(n, command(directories[n])).check(), list(directories))
    context.power_off(*victims)
    cluster.target.slow_down(context.chance.randint(1000, 3000))
    try:
        for boot in cluster.running[:1]:
            cluster.in_background(boot, append)
        for boot in cluster.boot_up(sorted(directories)):
            cluster.in_background(boot, come_back)
        for boot in cluster.running:
            boot.up.result()
    finally:
        cluster.target.slow_down(0)
    context.checker.check_replays()
    cluster.each(cluster.end_work, cluster.running)  # a cache could hide the loss
    cluster.mount_volumes(reader := cluster.on[0])
    kept = sum(cluster.run(reader, replayed_files.read(each)).check().count("new") for each in directories.values())
    assert sum(synced) == len(synced) * len(directories) * replayed_files.APPENDS, "an append has failed"
    if lost := sum(synced) - kept:
        context.checker.lost_files |= {f"append {n} in {min(directories.values())}" for n in range(lost)}
        context.checker.find("files lost", f"{lost} of {sum(synced)} fsynced appends")
    else:
        cluster.run(reader, f"rm -r {' '.join(directories.values())}").check()
    for boot in cluster.running:
        cluster.in_background(boot, cluster.begin_work)
