"""What a round can do to a cluster: failures, administration, and both at once.

A round gets the nodes in random order. It returns once the harm is done; series.py then waits for the recovery.
"""

import operator
import random
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum
from typing import Final

from tests.failures.checker import Checker
from tests.failures.cluster import Boot, Cluster
from tests.failures.plan import Plan
from tests.real.vm.lab import cache
from tests.real.vm.lab.corosync import O2CB, OCFS2
from tests.real.vm.lab.dlm_audit import calls_of
from tests.real.vm.lab.guest import GuestDied
from tests.releases import PREVIOUS
from tests.releases.records import remove_new_keys
from tests.simulation import older

LAST_RELEASE: Final = PREVIOUS.commit
_SPARE_SECTOR: Final = 5
"""Neither OCFS2 nor GFS2 nor LVM uses it."""


class RoundContext:
    """The context of a round.

    Attributes:
        nodes: all, in random order.
        most: how many of the harmed nodes may be lost; None for all.
    """

    def __init__(self, cluster: Cluster, checker: Checker, chance: random.Random) -> None:
        self.cluster, self.checker, self.chance, self.plan = cluster, checker, chance, cluster.plan
        self.nodes = [cluster.node(number) for number in chance.sample(sorted(cluster.members), len(cluster.members))]
        self.most: int | None = None
        self._logged: dict[int, int] = {}
        self.forget_the_log()

    def forget_the_log(self) -> None:
        """Let `has_logged` see only what comes from now on."""
        self._logged = {boot.number: len(self.cluster.lines(boot.number, OCFS2)) for boot in self.nodes}

    def add(self, boot: Boot) -> None:
        """Also follow a boot that this round has begun."""
        self.nodes.append(boot)
        self._logged[boot.number] = 0

    def nap(self, least: float, most: float) -> None:
        time.sleep(self.chance.uniform(least, most))

    def some(self) -> list[Boot]:
        """A minority."""
        return self.nodes[: self.chance.randint(1, self.plan.spare)]

    def harm(self, boots: Iterable[Boot]) -> None:
        for boot in boots:
            boot.harmed = True

    def separate(self, boots: Sequence[Boot]) -> None:
        """The others lose sight of these nodes while they run. Of two nodes either may win, but one must."""
        self.harm(self.nodes if self.plan.nodes == 2 else boots)
        self.most = len(boots)

    def isolate(self, boots: Sequence[Boot]) -> None:
        self.separate(boots)
        self.cluster.isolate(boot.number for boot in boots)

    def power_off(self, *boots: Boot) -> None:
        for boot in boots:
            boot.harmed = boot.unplugged = True
        self.cluster.each(lambda boot: boot.guest.power_off(), boots)

    def has_logged(self, event: str, boots: Iterable[Boot] = ()) -> list[Boot]:
        """Which of these nodes, or of all, have logged this in this round."""
        new = ((it, self.cluster.lines(it.number, OCFS2)[self._logged[it.number] :]) for it in boots or self.nodes)
        return [boot for boot, lines in new if any(line["event"] == event for line in lines)]

    def until_logged(self, event: str, boots: Sequence[Boot] = ()) -> Boot:
        return self.cluster.until(f"a node logs {event}", lambda: time.sleep(0.1) or self.has_logged(event, boots))[0]

    def until_down(self, count: int = 1) -> None:
        """A node that has only lost its disks must reset by itself."""

        def are_down() -> bool:
            time.sleep(0.5)
            self.checker.stop_at_damage()
            return sum(not boot.lives for boot in self.nodes) >= count

        self.cluster.until(f"{count} nodes are down", are_down)


class Family(Enum):
    """A row of the published table."""

    POWER = "Power loss of one node"
    SEVERAL = "Power loss of several nodes"
    NETWORK = "Partitions"
    LINKS = "Loss of one of two links"
    HANG = "Paused nodes, hung corosync or sbd"
    STORAGE = "Lost disks and paths"
    IN_FLIGHT = "Writes in flight during a fence"
    ADMINISTRATION = "Administration, also during a failure"


@dataclass(frozen=True, slots=True)
class Round:
    """A kind of round.

    Attributes:
        fits: whether a plan can have it.
        weight: how often it is drawn once every kind has its quota; with 0 only if it is named.
        prolonged: why writers may wait longer in it than for one detection and one fence.
        holds_gfs2: it provokes the case in which GFS2 has to be kept stopped until its nodes are reset.
    """

    play: Callable[[RoundContext], None]
    fits: Callable[[Plan], object]
    weight: float
    family: Family
    prolonged: str
    holds_gfs2: bool


ROUNDS: Final[dict[str, Round]] = {}
_REBOOT: Final = "Quorum may be lost until nodes have booted again."
_TWICE: Final = "A second failure needs its own detection and fence, and may cost quorum."
_LATE_FENCE: Final = "The round delays a power fence. A node that has rejoined by then is detected twice."
_STORAGE_AWAY: Final = "I/O waits for iSCSI before the node fails."


def _round(
    fits: Callable[[Plan], object] = lambda _: True,
    weight: float = 1,
    family: Family = Family.ADMINISTRATION,
    prolonged: str = "",
    *,
    holds_gfs2: bool = False,
):
    def register(play: Callable[[RoundContext], None]) -> Callable[[RoundContext], None]:
        ROUNDS[play.__name__.replace("_", "-")] = Round(play, fits, weight, family, prolonged, holds_gfs2)
        return play

    return register


# Power.


@_round(family=Family.POWER)
def power_loss(context: RoundContext) -> None:
    context.power_off(context.nodes[0])


@_round(lambda plan: plan.spare > 1, weight=3, family=Family.SEVERAL)
def power_loss_of_several(context: RoundContext) -> None:
    context.power_off(*context.nodes[: context.plan.spare])


@_round(weight=3, family=Family.SEVERAL, prolonged=_REBOOT)
def power_loss_of_most(context: RoundContext) -> None:
    context.power_off(*context.nodes[: context.chance.randint(context.plan.spare + 1, context.plan.nodes)])


@_round(lambda plan: plan.reservations, weight=2, family=Family.POWER)
def loss_of_the_holder(context: RoundContext) -> None:
    """LIO files the commands of all nodes under the key that holds the reservation."""
    context.power_off(context.cluster.node(context.cluster.target.holder()))


@_round(lambda plan: plan.is_site, weight=2, family=Family.SEVERAL, prolonged=_REBOOT)
def power_cut_of_the_site(context: RoundContext) -> None:
    """The array returns last, when systemd has given the disk up, and open-iscsi its login."""
    cluster = context.cluster
    context.power_off(*context.nodes)
    cluster.target.guest.power_off()
    cluster.revive()
    context.nap(130, 150)
    cluster.target.restart()


@_round(family=Family.POWER)
def quick_reboot(context: RoundContext) -> None:
    """The fence of its last boot may hit the new one."""
    context.power_off(context.nodes[0])
    context.harm(context.cluster.revive())


def _remount(context: RoundContext, boot: Boot) -> None:
    """Return at some moment of a mount."""
    context.cluster.end_work(boot)
    context.cluster.in_background(boot, context.cluster.begin_work)
    context.until_logged("join_begun", [boot])
    context.nap(0, 0.4)


@_round(family=Family.POWER)
def failure_while_mounting(context: RoundContext) -> None:
    _remount(context, context.nodes[0])
    context.power_off(context.nodes[0])


@_round(family=Family.POWER)
def failure_beside_a_mount(context: RoundContext) -> None:
    _remount(context, context.nodes[1])
    context.power_off(context.nodes[0])


@_round(
    lambda plan: plan.nodes > 2 and plan.filesystems[0] == "gfs2" and not plan.lvm, family=Family.POWER, holds_gfs2=True
)
def failure_during_lock_recovery(context: RoundContext) -> None:
    """A missing connection keeps a mount in the DLM's exchange of slots, so that GFS2 has to be kept stopped."""
    cluster, (victim, joiner, other, *_) = context.cluster, context.nodes
    rule = "ip rule {} blackhole ipproto tcp dport $(cat /sys/kernel/config/dlm/cluster/tcp_port) to 10.9.0.{}"
    table = cluster.run(other.number, f"blkid -p -o value -s LABEL {cluster.volumes.all[0].device}").check()
    status = f"/sys/kernel/dlm/{table.strip().partition(':')[2]}/recover_status"
    cluster.run(other.number, f"test -e {status}").check()
    cluster.end_work(joiner)
    for boot, peer in ((victim, joiner), (joiner, victim)):
        cluster.run(boot.number, rule.format("add", peer.number)).check()
    cluster.in_background(joiner, cluster.begin_work)
    cluster.run(other.number, f"until [ $(cat {status}) = 1 ]; do sleep 0.2; done").check()
    context.power_off(victim)
    cluster.run(joiner.number, rule.format("del", victim.number)).check()


@_round(family=Family.POWER)
def failure_while_unmounting(context: RoundContext) -> None:
    boot = context.nodes[0]
    context.cluster.end_jobs(boot)
    context.cluster.begin(boot.number, context.cluster.volumes.unmount(), "umount")
    context.nap(0, 0.4)
    context.power_off(boot)


@_round(weight=2, family=Family.SEVERAL, prolonged=_TWICE)
def failure_of_the_fencing_node(context: RoundContext) -> None:
    context.cluster.strip.acts.clear()
    context.power_off(context.nodes[0])
    actor = context.until_logged("fence_begun")
    context.nap(0, 1)
    context.power_off(actor)
    context.cluster.strip.acts.set()


@_round(weight=2, family=Family.SEVERAL, prolonged=_TWICE)
def failure_during_recovery(context: RoundContext) -> None:
    context.power_off(context.nodes[0])
    context.until_logged("life_fenced")
    context.nap(0, 0.8)
    context.power_off(context.nodes[1])


# Nodes that fail and keep running.


@_round(lambda plan: not plan.is_site, family=Family.HANG)  # there its unit starts a killed one again
def loss_of_corosync(context: RoundContext) -> None:
    context.harm(context.nodes[:1])
    with suppress(GuestDied):
        context.cluster.run(context.nodes[0].number, f"pkill -{context.chance.choice(('KILL', 'STOP'))} -x corosync")
    context.until_down()


@_round(weight=2, family=Family.NETWORK)
def partition(context: RoundContext) -> None:
    context.isolate(few := context.some())
    context.until_down(len(few))


@_round(weight=2, family=Family.NETWORK, prolonged=_LATE_FENCE)
def partition_that_heals(context: RoundContext) -> None:
    """Before, during or after the fence. It may split the cluster in halves."""
    context.cluster.strip.acts.clear()
    context.isolate(context.nodes[: context.chance.randint(1, context.plan.nodes // 2)])
    context.nap(0.4 * context.plan.detection, 2 * context.plan.detection)
    context.cluster.heal()
    context.nap(0, context.plan.detection)
    context.cluster.strip.acts.set()


def _pause(context: RoundContext, wait: Callable[[], object]) -> None:
    boot = context.nodes[0]
    context.separate([boot])
    boot.paused = True
    boot.guest.machine.pause()
    wait()
    boot.guest.machine.resume()
    boot.paused = False


@_round(family=Family.HANG, prolonged=_LATE_FENCE)
def pause(context: RoundContext) -> None:
    """It resumes before a power fence acts, and before sbd's watchdog would have fired."""
    context.cluster.strip.acts.clear()
    _pause(context, lambda: context.nap(2, min(1.5 * context.plan.detection, 10)))
    context.nap(0, context.plan.detection)
    context.cluster.strip.acts.set()


@_round(lambda plan: plan.reservations, weight=2, family=Family.HANG)
def pause_beyond_the_fence(context: RoundContext) -> None:
    """It resumes with locks that the others have long given away."""
    _pause(context, lambda: (context.until_logged("life_fenced"), context.checker.await_writes(context.nodes[1:])))
    context.until_down()


# Storage.


@_round(lambda plan: plan.paths > 1, weight=2, family=Family.STORAGE, prolonged=_STORAGE_AWAY)
def loss_of_a_path(context: RoundContext) -> None:
    """All nodes lose it, and one is then fenced over the other path."""
    context.cluster.target.cut(context.cluster.members, context.chance.randint(1, context.plan.paths))
    context.checker.await_writes(context.nodes)
    context.power_off(context.nodes[0])


@_round(lambda plan: plan.paths > 1, family=Family.STORAGE)
def failure_during_a_failover(context: RoundContext) -> None:
    """Some of its writes are still waiting on a lost path, and later ones have reached the disk over the other."""
    cluster, boot = context.cluster, context.nodes[0]
    jobs = cluster.workload.begin_busy_counters(boot.guest, 2)
    cluster.until("the counters run", lambda: all(len(job.promises()) > 2 for job in jobs))
    cluster.target.cut([boot.number], context.chance.randint(1, context.plan.paths))
    context.nap(0.5, 1)
    context.power_off(boot)


@_round(lambda plan: plan.sbd_disks, weight=2, family=Family.HANG)
def hang_of_sbd(context: RoundContext) -> None:
    """It reads no message, so only its watchdog ends the node.

    Of two nodes it is not the survivor, which would win the race and then be reset, so that both are rightly lost.
    """
    boot = context.cluster.node(2) if context.plan.nodes == 2 else context.nodes[0]
    context.isolate([boot])
    context.cluster.run(boot.number, "pkill -STOP -x sbd").check()
    context.until_down()


@_round(lambda plan: plan.paths and plan.sbd_disks == 3, weight=3, family=Family.STORAGE)
def loss_of_an_sbd_disk(context: RoundContext) -> None:
    """The other two still carry a fence."""
    disk = context.chance.choice(context.cluster.sbd_disks)
    state = f"/sys/block/$(basename $(realpath {disk}))/device/state"
    context.cluster.each(lambda it: context.cluster.run(it.number, f"echo offline >{state}").check(), context.nodes)
    partition(context)
    for boot in context.cluster.running:
        context.cluster.run(boot.number, f"echo running >{state}").check()


@_round(lambda plan: plan.method == "scsi", weight=2, family=Family.STORAGE, prolonged=_STORAGE_AWAY)
def restart_of_the_target(context: RoundContext) -> None:
    """The keys persist, so a node can be fenced afterwards. With a cache, a slow restart rightly resets the nodes."""
    if context.plan.resets_in_an_outage:
        context.harm(context.nodes)
    context.cluster.target.restart()
    context.checker.await_writes(context.nodes, needs_quorum=True)
    if all(boot.lives for boot in context.nodes):
        for boot in context.nodes:
            boot.harmed = False
        partition(context)


def _write_during_the_fence(context: RoundContext, hold: Callable[[], None], release: Callable[[], None]) -> None:
    """A write that takes no lock is on its way when its node is cut off. It must not arrive after the fence."""
    cluster, last = context.cluster, max(context.nodes, key=lambda it: it.number)
    writers = context.nodes if context.plan.nodes == 2 else [last]  # of two nodes, either may lose

    def sectors() -> list[bytes]:
        with cluster.disks[0].image.open("rb") as image:
            image.seek(512 * _SPARE_SECTOR)
            return [image.read(512) for _ in writers]

    before = sectors()
    for sector, boot in enumerate(writers, _SPARE_SECTOR):
        write = f"dd if=/dev/urandom of={cluster.disks[0].device} seek={sector} count=1 oflag=direct status=none"
        loop = f"touch /run/sector; while [ -e /run/sector ] && {write}; do sleep 0.5; done"
        cluster.begin(boot.number, f"sh -c '{loop}'", "sector")
    cluster.until("the sectors are written", lambda: all(map(operator.ne, sectors(), before)))
    hold()
    context.isolate([last])
    context.until_logged("fence_begun")
    with suppress(AssertionError):  # the fence has to outlast the hold
        cluster.until("the fence", lambda: context.has_logged("life_fenced"), deadline=8)
    fenced = sectors() if context.has_logged("life_fenced") else None
    release()
    winner = context.until_logged("life_fenced")
    fenced = fenced or sectors()
    context.until_down()
    cluster.run(winner.number, "rm -f /run/sector").check()
    index, victim = next((index, boot) for index, boot in enumerate(writers) if boot is not winner)
    context.checker.await_writes([boot for boot in context.nodes if boot is not victim])
    if sectors()[index] != fenced[index]:
        context.checker.find("late write", f"a write of n{victim.number} reached the disk after its fence")


@_round(lambda plan: plan.reservations, weight=2, family=Family.IN_FLIGHT)
def write_held_in_the_target(context: RoundContext) -> None:
    """LIO aborts none of the victim's writes, so the fence has to outlast the hold."""
    target = context.cluster.target
    _write_during_the_fence(context, lambda: target.hold(0), lambda: target.release(0))


@_round(lambda plan: plan.reservations, weight=2, family=Family.IN_FLIGHT)
def write_held_in_the_network(context: RoundContext) -> None:
    target, last = context.cluster.target, [max(context.cluster.members)]
    _write_during_the_fence(context, lambda: target.cut(last), lambda: target.repair(last))


@_round(lambda plan: plan.reservations, weight=2, family=Family.IN_FLIGHT)
def fsync_during_the_fence(context: RoundContext) -> None:
    """A node's paths are cut while its programs hold locks and write. After the fence those writes fail."""
    cluster, boot = context.cluster, max(context.nodes, key=lambda it: it.number)  # of two nodes, not the survivor
    jobs = cluster.workload.begin_busy_counters(boot.guest, 8)
    cluster.until("the counters run", lambda: all(len(job.promises()) > 2 for job in jobs))
    context.nap(0, 0.2)
    cluster.target.cut([boot.number])
    context.isolate([boot])
    context.until_logged("life_fenced", [it for it in context.nodes if it is not boot])
    cluster.target.repair([boot.number])
    context.until_down()


# Administration. It harms nobody.


def _replace_daemons(context: RoundContext, boot: Boot, signal: str = "USR1") -> None:
    for daemon in context.chance.sample((O2CB, OCFS2), 2):
        context.cluster.stop(boot.number, daemon, signal)
        context.cluster.start(boot.number, daemon)


def _during_a_failure(context: RoundContext) -> list[Boot]:
    """Fail a node, and return the others at some moment between that and the recovery."""
    context.power_off(context.nodes[0])
    if event := context.chance.choice(("", "fence_begun", "life_fenced")):
        context.until_logged(event)
    context.nap(0, 0.5 if event else context.plan.detection)
    return context.nodes[1:]


@_round(weight=0.5)
def replacement_of_the_daemons(context: RoundContext) -> None:
    context.cluster.each(lambda boot: _replace_daemons(context, boot), context.nodes)


@_round(lambda plan: plan.nodes > 2)
def replacement_of_the_daemons_during_a_failure(context: RoundContext) -> None:
    _replace_daemons(context, _during_a_failure(context)[0])


@_round(lambda plan: plan.nodes > 2)
def crash_of_the_daemons_during_a_failure(context: RoundContext) -> None:
    _replace_daemons(context, _during_a_failure(context)[0], "KILL")


@_round(
    lambda plan: plan.nodes > 2 and not plan.is_site,
    prolonged="A daemon runs under strace, and is restarted during the recovery.",
)
def crash_of_a_daemon_after_its_rmdir(context: RoundContext) -> None:
    """It has removed the failed node from a lockspace or from the kernel, and has not told anybody yet."""
    cluster, boot, daemon = context.cluster, context.nodes[1], context.chance.choice((O2CB, OCFS2))
    cluster.stop(boot.number, daemon)
    before = len(calls_of(boot.guest.out))
    cluster.start(boot.number, daemon, "-e", "inject=rmdir:signal=STOP:when=1")
    context.power_off(context.nodes[0])
    cluster.until("the rmdir", lambda: any(call.name == "rmdir" for call in calls_of(boot.guest.out)[before:]))
    cluster.stop(boot.number, daemon)
    cluster.start(boot.number, daemon)


@_round(weight=0.5)
def restart_of_corosync(context: RoundContext) -> None:
    """On one node, or on several at once."""
    boots = context.nodes[: context.chance.randint(1, context.plan.nodes)]
    context.cluster.each(context.cluster.restart_corosync, [boot.number for boot in boots])


@_round(lambda plan: plan.nodes > 2, prolonged="A fencer that has missed the failure waits for `timeouts.restart`.")
def restart_of_corosync_during_a_failure(context: RoundContext) -> None:
    context.cluster.restart_corosync(_during_a_failure(context)[0].number)


@_round(weight=0.5)
def reboot(context: RoundContext) -> None:
    context.cluster.shut_down(context.nodes[0])


@_round(lambda plan: plan.spare > 1)
def reboot_during_a_failure(context: RoundContext) -> None:
    context.cluster.shut_down(_during_a_failure(context)[0])


@_round(lambda plan: plan.nodes > 2 and not plan.is_site)
def removal_and_addition_of_a_node(context: RoundContext) -> None:
    """It is shut down or fails. In the second case it leaves the nodelist at some moment of its recovery."""
    cluster, number = context.cluster, context.nodes[0].number
    members = cluster.members
    if context.chance.random() < 0.5:
        cluster.shut_down(context.nodes[0])
    else:
        _during_a_failure(context)
        context.until_logged("life_fenced")
    cluster.drop(number)
    context.checker.await_writes(context.nodes[1:])
    cluster.members = members
    (boot,) = cluster.boot_up([number])
    cluster.reload(members, context.nodes[1].number)
    cluster.in_background(boot, cluster.join)


@_round(lambda plan: not plan.is_site, prolonged="The recovery waits until both daemons of a survivor have restarted.")
def update_from_the_last_release(context: RoundContext) -> None:
    """A node comes back with the last release, and is updated under its mounts, possibly during a failure."""
    cluster, old = context.cluster, context.nodes.pop()
    cluster.shut_down(old)
    (boot,) = cluster.boot_up([old.number])
    boot.release = cache.entry(f"release-{LAST_RELEASE}", lambda new: older.unpack(new, LAST_RELEASE))
    config = "/etc/ocfs2/controld.toml"
    cluster.run(boot.number, remove_new_keys(config)).check()
    cluster.in_background(boot, cluster.join)
    context.checker.await_writes([boot])
    cluster.run(boot.number, f"mv {config}.new {config}").check()
    context.add(boot)  # it may be the one that fences
    if context.plan.nodes > 2:
        _during_a_failure(context)
    _replace_daemons(context, boot)
