"""What a round can do to a cluster: failures, administration, and both at once.

A round gets the nodes in random order. It returns once the harm is done; series.py then waits for the recovery.
"""

import random
import time
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from tests.failures.cluster import Boot, Cluster
from tests.failures.judge import STATUS_SECONDS, Judge
from tests.failures.plan import Plan
from tests.real.vm import cache
from tests.real.vm.corosync import O2CB, OCFS2
from tests.real.vm.dlm_audit import calls_of
from tests.real.vm.guest import GuestDied
from tests.simulation import older

LAST_RELEASE: Final = "35223fe"
_SPARE_SECTOR: Final = 5
"""Neither OCFS2 nor GFS2 nor LVM uses it."""


class Scene:
    """The context of a round.

    Attributes:
        nodes: all, in random order.
        most: how many of the harmed nodes may be lost; None for all.
    """

    def __init__(self, cluster: Cluster, judge: Judge, chance: random.Random) -> None:
        self.cluster, self.judge, self.chance, self.plan = cluster, judge, chance, cluster.plan
        self.nodes = [cluster.node(number) for number in chance.sample(sorted(cluster.members), len(cluster.members))]
        self.most: int | None = None
        self._logged = {boot.number: len(cluster.lines(boot.number, OCFS2)) for boot in self.nodes}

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
        self.harm(boots)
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
            self.judge.stop_at_damage()
            return sum(not boot.lives for boot in self.nodes) >= count

        self.cluster.until(f"{count} nodes are down", are_down)


@dataclass(frozen=True, slots=True)
class Round:
    """A kind of round, the plans that it fits, and how often it is drawn; with 0 only if it is named."""

    play: Callable[[Scene], None]
    fits: Callable[[Plan], object]
    weight: float


ROUNDS: Final[dict[str, Round]] = {}


def _round(fits: Callable[[Plan], object] = lambda _: True, weight: float = 1):
    def register(play: Callable[[Scene], None]) -> Callable[[Scene], None]:
        ROUNDS[play.__name__.replace("_", "-")] = Round(play, fits, weight)
        return play

    return register


def choose(plan: Plan, count: int, only: Sequence[str] = ()) -> list[str]:
    """The rounds of a series. No kind comes twice before all have come."""
    chance = random.Random(f"rounds {plan.seed}")  # noqa: S311 (no secret)
    names = [name for name in only or ROUNDS if ROUNDS[name].fits(plan) and (only or ROUNDS[name].weight)]
    chosen: list[str] = []
    while names and len(chosen) < count:
        chosen += sorted(names, key=lambda name: chance.expovariate(ROUNDS[name].weight or 1))
    return chosen[:count]


# Power.


@_round()
def power_loss(scene: Scene) -> None:
    scene.power_off(scene.nodes[0])


@_round(lambda plan: plan.spare > 1, weight=3)
def power_loss_of_several(scene: Scene) -> None:
    scene.power_off(*scene.nodes[: scene.plan.spare])


@_round(weight=3)
def power_loss_of_most(scene: Scene) -> None:
    scene.power_off(*scene.nodes[: scene.chance.randint(scene.plan.spare + 1, scene.plan.nodes)])


@_round()
def quick_reboot(scene: Scene) -> None:
    """The fence of its last boot may hit the new one."""
    scene.power_off(scene.nodes[0])
    scene.harm(scene.cluster.revive())


def _remount(scene: Scene, boot: Boot) -> None:
    """Return at some moment of a mount."""
    scene.cluster.end_work(boot)
    scene.cluster.in_background(boot, scene.cluster.begin_work)
    scene.until_logged("join_begun", [boot])
    scene.nap(0, 0.4)


@_round()
def failure_while_mounting(scene: Scene) -> None:
    _remount(scene, scene.nodes[0])
    scene.power_off(scene.nodes[0])


@_round()
def failure_beside_a_mount(scene: Scene) -> None:
    _remount(scene, scene.nodes[1])
    scene.power_off(scene.nodes[0])


@_round()
def failure_while_unmounting(scene: Scene) -> None:
    boot = scene.nodes[0]
    scene.cluster.end_jobs(boot)
    scene.cluster.begin(boot.number, scene.cluster.volumes.unmount(), "umount")
    scene.nap(0, 0.4)
    scene.power_off(boot)


@_round(weight=2)
def failure_of_the_fencing_node(scene: Scene) -> None:
    scene.cluster.strip.acts.clear()
    scene.power_off(scene.nodes[0])
    actor = scene.until_logged("fence_begun")
    scene.nap(0, 1)
    scene.power_off(actor)
    scene.cluster.strip.acts.set()


@_round(weight=2)
def failure_during_recovery(scene: Scene) -> None:
    scene.power_off(scene.nodes[0])
    scene.until_logged("life_fenced")
    scene.nap(0, 0.8)
    scene.power_off(scene.nodes[1])


# Nodes that fail and keep running.


@_round()
def loss_of_corosync(scene: Scene) -> None:
    scene.harm(scene.nodes[:1])
    with suppress(GuestDied):
        scene.cluster.run(scene.nodes[0].number, f"pkill -{scene.chance.choice(('KILL', 'STOP'))} -x corosync")
    scene.until_down()


@_round(weight=2)
def partition(scene: Scene) -> None:
    scene.isolate(few := scene.some())
    scene.until_down(len(few))


@_round(weight=2)
def partition_that_heals(scene: Scene) -> None:
    """Before, during or after the fence. It may split the cluster in halves."""
    scene.cluster.strip.acts.clear()
    scene.isolate(scene.nodes[: scene.chance.randint(1, scene.plan.nodes // 2)])
    scene.nap(0.4 * scene.plan.detection, 2 * scene.plan.detection)
    scene.cluster.heal()
    scene.nap(0, scene.plan.detection)
    scene.cluster.strip.acts.set()


def _pause(scene: Scene, wait: Callable[[], object]) -> None:
    boot = scene.nodes[0]
    scene.separate([boot])
    boot.paused = True
    boot.guest.machine.pause()
    wait()
    boot.guest.machine.resume()
    boot.paused = False


@_round()
def pause(scene: Scene) -> None:
    """It resumes before a power fence acts, and before sbd's watchdog would have fired."""
    scene.cluster.strip.acts.clear()
    _pause(scene, lambda: scene.nap(2, min(1.5 * scene.plan.detection, 10)))
    scene.nap(0, scene.plan.detection)
    scene.cluster.strip.acts.set()


@_round(lambda plan: plan.reservations, weight=2)
def pause_beyond_the_fence(scene: Scene) -> None:
    """It resumes with locks that the others have long given away."""
    _pause(scene, lambda: (scene.until_logged("life_fenced"), scene.judge.await_writes(scene.nodes[1:])))
    scene.until_down()


# Storage.


@_round(lambda plan: plan.paths, weight=2)
def loss_of_the_disks(scene: Scene) -> None:
    """Without sbd nothing ends such a node. Status must not say OK, and the operator then fences it."""
    boot, other = scene.nodes[:2]
    scene.harm([boot])
    scene.cluster.target.cut([boot.number])
    if not scene.plan.sbd_disks:
        time.sleep(scene.plan.detection + STATUS_SECONDS + 10)
        scene.cluster.run(other.number, f"ours ocfs2_ctl fence now n{boot.number} --yes-i-am-sure").worked()
        scene.judge.await_writes(scene.nodes[1:])
        scene.power_off(boot)
    scene.until_down()


@_round(lambda plan: plan.paths > 1, weight=2)
def loss_of_a_path(scene: Scene) -> None:
    """All nodes lose it, and one is then fenced over the other path."""
    scene.cluster.target.cut(scene.cluster.members, scene.chance.randint(1, scene.plan.paths))
    scene.judge.await_writes(scene.nodes)
    scene.power_off(scene.nodes[0])


@_round(lambda plan: plan.sbd_disks, weight=2)
def hang_of_sbd(scene: Scene) -> None:
    """It reads no message, so only its watchdog ends the node."""
    boot = scene.nodes[0]
    scene.isolate([boot])
    scene.cluster.run(boot.number, "pkill -STOP -x sbd").worked()
    scene.until_down()


@_round(lambda plan: plan.paths and plan.sbd_disks == 3, weight=3)
def loss_of_an_sbd_disk(scene: Scene) -> None:
    """The other two still carry a fence."""
    disk = scene.chance.choice(scene.cluster.sbd_disks)
    state = f"/sys/block/$(basename $(realpath {disk}))/device/state"
    scene.cluster.each(lambda it: scene.cluster.run(it.number, f"echo offline >{state}").worked(), scene.nodes)
    partition(scene)
    for boot in scene.cluster.running:
        scene.cluster.run(boot.number, f"echo running >{state}").worked()


@_round(lambda plan: plan.method == "scsi", weight=2)
def restart_of_the_target(scene: Scene) -> None:
    """The keys persist, so a node can be fenced afterwards."""
    scene.cluster.target.restart()
    scene.judge.await_writes(scene.nodes)
    partition(scene)


def _write_during_the_fence(scene: Scene, hold: Callable[[], None], release: Callable[[], None]) -> None:
    """A write that takes no lock is on its way when its node is cut off. It must not arrive after the fence."""
    cluster, boot = scene.cluster, max(scene.nodes, key=lambda it: it.number)  # of two nodes, not the survivor

    def sector() -> bytes:
        with cluster.disks[0].image.open("rb") as image:
            image.seek(512 * _SPARE_SECTOR)
            return image.read(512)

    where = f"of={cluster.disks[0].device} seek={_SPARE_SECTOR}"
    loop = f"sh -c 'while dd if=/dev/urandom {where} count=1 oflag=direct status=none; do sleep 0.5; done'"
    before = sector()
    cluster.begin(boot.number, loop, "sector")
    cluster.until("the sector is written", lambda: sector() != before)
    hold()
    scene.isolate([boot])
    others = [it for it in scene.nodes if it is not boot]
    scene.until_logged("fence_begun", others)
    with suppress(AssertionError):  # PREEMPT AND ABORT waits for the commands that the target has begun
        cluster.until("the fence", lambda: scene.has_logged("life_fenced", others), deadline=8)
    fenced = sector() if scene.has_logged("life_fenced", others) else None
    release()
    scene.until_logged("life_fenced", others)
    fenced = fenced or sector()
    scene.until_down()
    scene.judge.await_writes(others)
    if sector() != fenced:
        scene.judge.find("late write", f"a write of n{boot.number} reached the disk after its fence")


@_round(lambda plan: plan.reservations, weight=0)
def write_held_in_the_target(scene: Scene) -> None:
    """LIO fails this, so it runs only on request.

    It files every command under the key of the reservation's holder (target_scsi3_pr_reservation_check). So PREEMPT AND
    ABORT aborts no command of another node, and those of all nodes if the holder is fenced.
    """
    target = scene.cluster.target
    _write_during_the_fence(scene, lambda: target.hold(0), lambda: target.release(0))


@_round(lambda plan: plan.reservations, weight=2)
def write_held_in_the_network(scene: Scene) -> None:
    target, last = scene.cluster.target, [max(scene.cluster.members)]
    _write_during_the_fence(scene, lambda: target.cut(last), lambda: target.mend(last))


# Administration. It harms nobody.


def _replace_daemons(scene: Scene, boot: Boot, signal: str = "USR1") -> None:
    for daemon in scene.chance.sample((O2CB, OCFS2), 2):
        scene.cluster.stop(boot.number, daemon, signal)
        scene.cluster.start(boot.number, daemon)


def _during_a_failure(scene: Scene) -> list[Boot]:
    """Fail a node, and return the others at some moment between that and the recovery."""
    scene.power_off(scene.nodes[0])
    if event := scene.chance.choice(("", "fence_begun", "life_fenced")):
        scene.until_logged(event)
    scene.nap(0, 0.5 if event else scene.plan.detection)
    return scene.nodes[1:]


@_round(weight=0.5)
def replacement_of_the_daemons(scene: Scene) -> None:
    scene.cluster.each(lambda boot: _replace_daemons(scene, boot), scene.nodes)


@_round(lambda plan: plan.nodes > 2)
def replacement_of_the_daemons_during_a_failure(scene: Scene) -> None:
    _replace_daemons(scene, _during_a_failure(scene)[0])


@_round(lambda plan: plan.nodes > 2)
def crash_of_the_daemons_during_a_failure(scene: Scene) -> None:
    _replace_daemons(scene, _during_a_failure(scene)[0], "KILL")


@_round(lambda plan: plan.nodes > 2)
def crash_of_a_daemon_after_its_rmdir(scene: Scene) -> None:
    """It has removed the failed node from a lockspace or from the kernel, and has not told anybody yet."""
    cluster, boot, daemon = scene.cluster, scene.nodes[1], scene.chance.choice((O2CB, OCFS2))
    cluster.stop(boot.number, daemon)
    before = len(calls_of(boot.guest.out))
    cluster.start(boot.number, daemon, "-e", "inject=rmdir:signal=STOP:when=1")
    scene.power_off(scene.nodes[0])
    cluster.until("the rmdir", lambda: any(call.name == "rmdir" for call in calls_of(boot.guest.out)[before:]))
    cluster.stop(boot.number, daemon)
    cluster.start(boot.number, daemon)


@_round(weight=0.5)
def restart_of_corosync(scene: Scene) -> None:
    """On one node, or on several at once."""
    boots = scene.nodes[: scene.chance.randint(1, scene.plan.nodes)]
    scene.cluster.each(scene.cluster.restart_corosync, [boot.number for boot in boots])


@_round(lambda plan: plan.nodes > 2)
def restart_of_corosync_during_a_failure(scene: Scene) -> None:
    scene.cluster.restart_corosync(_during_a_failure(scene)[0].number)


@_round(weight=0.5)
def reboot(scene: Scene) -> None:
    scene.cluster.shut_down(scene.nodes[0])


@_round(lambda plan: plan.spare > 1)
def reboot_during_a_failure(scene: Scene) -> None:
    scene.cluster.shut_down(_during_a_failure(scene)[0])


@_round(lambda plan: plan.nodes > 2)
def removal_and_addition_of_a_node(scene: Scene) -> None:
    """It is shut down or fails. In the second case it leaves the nodelist at some moment of its recovery."""
    cluster, number = scene.cluster, scene.nodes[0].number
    members = cluster.members
    if scene.chance.random() < 0.5:
        cluster.shut_down(scene.nodes[0])
    else:
        _during_a_failure(scene)
        scene.until_logged("life_fenced")
    cluster.drop(number)
    scene.judge.await_writes(scene.nodes[1:])
    cluster.members = members
    (boot,) = cluster.boot_up([number])
    cluster.reload(members, scene.nodes[1].number)
    cluster.in_background(boot, cluster.join)


@_round()
def update_from_the_last_release(scene: Scene) -> None:
    """A node comes back with the last release, and is updated under its mounts, possibly during a failure."""
    cluster, old = scene.cluster, scene.nodes.pop()
    cluster.shut_down(old)
    (boot,) = cluster.boot_up([old.number])
    boot.release = cache.entry(f"release-{LAST_RELEASE}", lambda new: older.unpack(new, LAST_RELEASE))
    cluster.in_background(boot, cluster.join)
    scene.judge.await_writes([boot])
    if scene.plan.nodes > 2:
        _during_a_failure(scene)
    _replace_daemons(scene, boot)
