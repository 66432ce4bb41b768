"""Scenarios of a cluster on the stock kernel. Each begins and ends with volume 0 mounted on all running nodes."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Final

from tests.real.vm.lab.corosync import O2CB, OCFS2
from tests.real.vm.lab.dlm_audit import audit, calls_of, meaning
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.stock import Rig, StockCluster, stock
from tests.real.vm.lab.writers import Writers

WANTED_PAUSE: Final = 0.1
"""Seconds by which a restart may lengthen a writer's longest pause."""


class Stage:
    """A cluster with its writers."""

    def __init__(self, cluster: StockCluster) -> None:
        self.cluster = cluster
        # Under strace a daemon needs the processor that eager writers would take.
        self.writers = Writers(cluster, rest=600 if cluster.rig.traced else 300)

    @contextmanager
    def load(self) -> Iterator[None]:
        """All nodes write during the block. Afterwards the running ones continue, and no fsynced file is missing."""
        self.writers.begin()
        yield
        self.writers.go_on()
        self.writers.end()
        self.writers.check(self.cluster.on[0])

    @contextmanager
    def death(self, victim: int) -> Iterator[None]:
        """The block, which runs under load, must end this node and no other. Its journal must be replayed."""
        cluster = self.cluster
        before, stay = cluster.replays(victim), self.others(victim)
        with self.load():
            yield
            cluster.replayed(victim, before + 1)
            assert cluster.on == stay

    def others(self, number: int) -> list[int]:
        """The running nodes other than this one."""
        return [each for each in self.cluster.on if each != number]

    def did(self, number: int, verb: str) -> int:
        """How many such calls a node's daemons have made, according to strace."""
        return sum(call.succeeded and meaning(call)[0] == verb for call in calls_of(self.cluster.guests[number].out))

    def recoveries(self) -> int:
        """How often the running kernels have started a lockspace, according to their logs."""
        return sum(len(self.cluster.guests[number].messages(r"dlm_recover \d+$")) for number in self.cluster.on)

    def stopped(self, *numbers: int) -> None:
        """Wait until the kernels of these nodes have volume 0 stopped."""
        status = f"/sys/kernel/dlm/{self.cluster.disks[0].uuid}/recover_status"
        for number in numbers:
            self.cluster.run(number, f'until read -r it <{status} && [ "$it" = 0 ]; do sleep 0.5; done').check()

    def status(self, number: int) -> str:
        """A node's status, on one line."""
        return " ".join(self.cluster.run(number, "ours ocfs2_hb_ctl -I").out.split())

    def finish(self) -> str:
        """Check all files once more, unmount, run fsck and the audit, and return a summary."""
        cluster = self.cluster
        # Alone, a node reads without asking anybody for a lock.
        cluster.each(lambda number: cluster.umount(number).check(), cluster.on[:-1])
        files = self.writers.check(cluster.on[-1], again=True)
        cluster.umount_all()
        for volume in range(cluster.rig.volumes):
            cluster.fsck(volume)
        output = f"{files} fsynced files are whole; fsck.ocfs2 -fn is clean"
        if not cluster.rig.traced:
            return output
        found = [audit(calls_of(life.out)) for life in cluster.lives]
        violations = [violation for each in found for violation in each.violations]
        assert not violations, violations
        assert all(each.links for each in found), "strace has recorded nothing for one boot"
        return (
            f"{output}; strace: {sum(each.removals for each in found)} rmdir of comms/N, none under a lockspace with N"
        )


@contextmanager
def staged(rig: Rig) -> Iterator[Stage]:
    """A cluster whose nodes have mounted volume 0, with Debian's mount.ocfs2."""
    with stock(rig) as cluster:
        stage = Stage(cluster)
        cluster.each(lambda number: cluster.mount(number).check(), cluster.on)
        yield stage
        print(stage.finish())


# Node failures.


def pause(stage: Stage, victim: int) -> None:
    """Pause a node, acknowledge it as off, and let the others recover. On resume it must reset without writing.

    It has no dirty data, and then needs a file that another node had locked. No daemon can hold back what a resumed
    kernel writes under locks that it believes it still has.
    """
    cluster, stay, disk = stage.cluster, stage.others(victim), stage.cluster.disks[0]
    machine, before = cluster.guests[victim].machine, cluster.replays(victim)
    machine.count_writes()
    cluster.run(victim, f"date >{disk.point}/paused").check()
    cluster.run(stay[0], f"date >>{disk.point}/paused").check()
    cluster.run(
        victim, f"for each in 1 2 3; do sync -f {disk.point}; blockdev --flushbufs {disk.device}; sleep 2; done"
    ).check()
    machine.pause()
    guest = cluster.guests.pop(victim)  # nothing may wait for its answer
    stage.stopped(*stay)
    acknowledge(stage, stay[0], victim)
    cluster.replayed(victim, before + 1)
    with stage.load():
        pass
    written = machine.writes()
    machine.resume()
    with suppress(GuestDied):
        guest.run(f"date >>{disk.point}/paused; sync", seconds=300)
    cluster.until(f"n{victim} resets", lambda: not machine.lives())
    assert machine.process.returncode == 0, "its QEMU has ended for another reason than a reset"
    assert machine.writes() == written > 0
    assert cluster.on == stay


def acknowledge(stage: Stage, number: int, victim: int) -> None:
    """Acknowledge on a node that another one is off, as soon as that is requested."""
    command = f"until ours ocfs2_hb_ctl --fenced n{victim} --yes-i-am-sure; do sleep 1; done"
    stage.cluster.run(number, command).check()


# Scenarios without a node failure.


def cut_that_heals(stage: Stage, one: int) -> None:
    """With manual fencing: a node is cut off until all have stopped."""
    cluster, on = stage.cluster, stage.cluster.on
    with stage.load():
        cluster.cut([one], stage.others(one))
        cluster.formed(one)
        cluster.formed(*stage.others(one))
        stage.stopped(*on)
        cluster.heal()
        cluster.formed(*on)
    assert cluster.on == on


def long_cut_that_heals(stage: Stage, one: int) -> None:
    """The same, and TCP gives up meanwhile, as it does after a quarter of an hour. The kernels send again."""
    cluster = stage.cluster
    cluster.each(lambda number: cluster.run(number, "sysctl net.ipv4.tcp_retries2=3").check(), cluster.on)
    cut_that_heals(stage, one)
    assert any(cluster.guests[number].messages("sk_err=110") for number in cluster.on), "no connection broke"
    cluster.each(lambda number: cluster.run(number, "sysctl net.ipv4.tcp_retries2=15").check(), cluster.on)


def restart(stage: Stage, number: int, daemon: str, how: str) -> None:
    """A daemon is "killed", "restarted" as systemd does it, or "replaced" by a new interpreter."""
    cluster = stage.cluster
    if how == "replaced":
        before = (cluster.guests[number].out / "manager.output").read_text()
        cluster.begin(number, f"ours ocfs2_hb_ctl --replace {daemon}", "replace")
        cluster.until(
            "the daemon exits for its successor",
            lambda: (cluster.guests[number].out / "manager.output").read_text() != before,
        )
    else:
        cluster.stop(number, daemon, "KILL" if how == "killed" else "USR1")
    if cluster.rig.parks or daemon == O2CB:
        stage.writers.go_on()
    else:
        stage.stopped(number)
    cluster.start(number, daemon, anew=how == "replaced")


def restarts(stage: Stage, number: int, *hows: str) -> None:
    """Each daemon in each of these ways. Prints the writers' longest pause beside that of as many files without."""
    cluster, writers = stage.cluster, stage.writers

    def watched(do: Callable[[], None]) -> list[float]:
        before = {each: len(writers.rounds(each)) for each in cluster.on}
        do()
        writers.go_on(files=8)
        return [seconds for each, count in before.items() for seconds in writers.rounds(each)[count:]]

    with stage.load():
        writers.go_on(files=10)
        recoveries, calm, longest = stage.recoveries(), 0.0, {}
        for daemon, how in ((daemon, how) for how in hows for daemon in (O2CB, OCFS2)):
            rounds = watched(partial(restart, stage, number, daemon, how))
            longest[f"{daemon} {how}"] = max(rounds)
            calm = max(calm, *watched(partial(writers.go_on, files=len(rounds) // len(cluster.on) - 8)))
        print(f"longest pause of a writer without a restart: {calm * 1000:.0f} ms")
        for what, seconds in longest.items():
            verdict = "as wanted" if seconds <= calm + WANTED_PAUSE else "more than wanted"
            print(f"  {what}: {seconds * 1000:.0f} ms, {verdict if cluster.rig.parks else 'with nothing parked'}")
        # Times depend on the host. That no lockspace was stopped does not.
        assert (stage.recoveries() == recoveries) == cluster.rig.parks


def remount_after_a_restart(stage: Stage, restarted: int, other: int) -> None:
    """A's new o2cb_controld recreates B's entry once B has left. B's running kernel must tolerate that."""
    cluster = stage.cluster
    cluster.stop(restarted, O2CB)
    cluster.start(restarted, O2CB)
    done = cluster.umount(other)
    done.check()
    assert done.seconds < 150, "its kernel has waited three minutes for the connection to close"
    cluster.mount(other).check()
    with stage.load():
        pass
