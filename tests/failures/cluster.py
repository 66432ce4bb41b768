"""The cluster of a series. Its nodes come up by themselves, as systemd and fstab would bring them up."""

import errno
import os
import subprocess
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from libo2cb.config import load
from libo2cb.fence.scsi.abort import UNSEEN_ABORT_SECONDS
from tests.failures import fencing, volumes
from tests.failures.images import AS_ON_PROXMOX
from tests.failures.plan import LIAR, Plan
from tests.failures.workload import Job, Workload
from tests.real.corosync.cluster import Settings
from tests.real.vm.images.image import Qemu
from tests.real.vm.images.setup import run_setup
from tests.real.vm.lab import cache, safe_writes
from tests.real.vm.lab.corosync import O2CB, OCFS2
from tests.real.vm.lab.guest import Done, Guest, GuestDied
from tests.real.vm.lab.machine import Hardware
from tests.real.vm.lab.parts import Disks
from tests.real.vm.lab.pool import VmLab
from tests.real.vm.lab.stock import Rig, StockCluster
from tests.real.vm.lab.two_switches import with_two_switches
from tests.real.vm.scsi.lab import Storage
from tests.support.without_hold import source_without_hold

T = TypeVar("T")

PATIENCE: Final = 300.0
"""Seconds after which a wait fails. Two fences by sbd and a boot fit in."""
_BRINGING_UP = threading.local()


class Spoiled(Exception):
    """The lab has failed, and not the product."""


@dataclass(slots=True)
class Boot:
    """One boot of a node.

    Attributes:
        number: of the node.
        guest: its machine.
        release: the source of the daemons that it starts with; None for this checkout.
        up: done when its jobs have been started, or it has died.
        jobs: those that should be running.
        harmed: a round has done something for which it may be fenced.
        unplugged: a round has cut its power.
        paused: it cannot answer.
        shut_down: it was shut down cleanly.
    """

    number: int
    guest: Guest
    release: Path | None = None
    up: Future[None] = field(default_factory=Future)
    jobs: list[Job] = field(default_factory=list)
    harmed: bool = False
    unplugged: bool = False
    paused: bool = False
    shut_down: bool = False

    @property
    def lives(self) -> bool:
        """Whether it has power."""
        return self.guest.machine.lives()


class Cluster(StockCluster):
    """Nothing is on at first.

    Attributes:
        plan: what it is made of.
        boots: all that there have been.
        strip: the nodes' power.
        works: whether a node starts its jobs once it has mounted.
        notes: what has failed and was tried again.
    """

    ctl = "ours ocfs2_ctl"
    """How a node runs that command."""

    def __init__(self, lab: VmLab, plan: Plan) -> None:
        self.plan = plan
        self.boots: list[Boot] = []
        self.works = True
        self.notes: list[str] = []
        self._pool = ThreadPoolExecutor(64)
        self._kept = lab.home / "kept"
        self._kept.mkdir()
        self.strip = fencing.PowerStrip(self._kept, (lambda _: None) if plan.method == LIAR else self.power_off)
        super().__init__(lab, self._make_rig())
        if not plan.waives_modules:
            safe_writes.module(self.rig.kind, self.rig.suite)  # the first build takes longer than a boot may
        data = len(self.disks) - plan.sbd_disks
        self.sbd_disks = [disk.device for disk in self.disks[data:]]
        self.volumes = self._choose_volumes([disk.device for disk in self.disks[:data]])
        # The same load on the host, whatever the size of the cluster.
        self.workload = self._choose_workload(min(400 * plan.nodes * len(plan.filesystems), 5000))

    def _choose_volumes(self, disks: list[str]) -> volumes.Volumes:
        return volumes.Volumes(self.plan, disks)

    def _choose_workload(self, rest: int) -> Workload:
        qemu = AS_ON_PROXMOX
        if self.plan.waives_modules:
            qemu = Qemu(cache="none") if self.plan.unsafe_images else Qemu()
        return Workload([volume.point for volume in self.volumes.all], rest, qemu)

    def _make_rig(self) -> Rig:
        plan = self.plan
        rig = Rig(
            plan.nodes,
            volumes=0,
            blank=(1 if plan.lvm else len(plan.filesystems)) + plan.sbd_disks,
            megabytes=plan.megabytes * (len(plan.filesystems) if plan.lvm else 1),
            suite=plan.suite,
            packages=(*volumes.PACKAGES, *fencing.packages(plan)),
            token=plan.token,
            fencing=f"{plan.fencing}\n{fencing.table(plan)}",
            timeouts=plan.timeouts,
            storage=Storage(plan.agents, plan.paths, tgt=plan.tgt) if plan.paths else Disks(),
            why_patient=plan.why_patient,
            waives_modules=plan.waives_modules,
        )
        return with_two_switches(rig) if plan.two_links else rig

    def _megabytes(self, disk: int) -> int:
        return self.rig.megabytes if disk < len(self.disks) - self.plan.sbd_disks else 8

    def node(self, number: int) -> Boot:
        """A node's latest boot."""
        return next(boot for boot in reversed(self.boots) if boot.number == number)

    @property
    def running(self) -> list[Boot]:
        """The boots that have power."""
        return [boot for boot in self.boots if boot.lives]

    def holders(self) -> list[Boot]:
        """The running nodes that keep a GFS2 volume stopped."""
        logs = ((boot, boot.guest.out / f"{OCFS2}.jsonl") for boot in self.running if "gfs2" in self.plan.filesystems)
        return [boot for boot, log in logs if log.exists() and b'"group_held"' in log.read_bytes()]

    def fence_seconds(self) -> float:
        """How long a fence is configured to wait. An agent's own work has no configured time."""
        node, seconds = self.running[0].number, 0.0
        if self.sbd_disks:
            seconds += int(self.run(node, f"sbd -d {self.sbd_disks[0]} dump | grep msgwait").check().split()[-1])
        if self.plan.tgt:  # on LIO a login takes the place of this wait
            seconds += UNSEEN_ABORT_SECONDS
        if self.plan.nodes == 2:
            saved = self._kept / "controld.toml"
            saved.write_text(self.run(node, "cat /etc/ocfs2/controld.toml").check())
            seconds += load(saved).fencing.survivor_delay
        return seconds

    def until(self, what: str, found: Callable[[], T], deadline: float = PATIENCE) -> T:
        """A thread that brings a node up stops waiting when that node dies."""

        def look() -> T:
            if (boot := getattr(_BRINGING_UP, "boot", None)) and not boot.lives:
                raise GuestDied(what)
            return found()

        return super().until(what, look, deadline)

    def run(self, number: int, command: str, seconds: float = PATIENCE) -> Done:
        """Such a thread never reaches a later boot of its node either."""
        boot = getattr(_BRINGING_UP, "boot", None)
        return (boot.guest if boot else self.guests[number]).run(command, seconds=seconds)

    # Up.

    def create(self) -> None:
        """Boot all nodes, set fencing up and make the volumes."""
        boots = self.boot_up(self.members)
        self.each(self._corosync, self.members)
        self.formed()

        def set_up(number: int) -> None:
            self.configure(number)
            self.run(number, fencing.set_up(self.plan, self.volumes.disks, self.sbd_disks)).check()

        if self.plan.sbd_disks:  # one after the other, because the first formats the disks and each takes a slot
            for number in self.members:
                set_up(number)
        else:
            self.each(set_up, self.members)
        first = min(self.members)
        self.each(lambda number: self._start_daemons(self.node(number)), self.members)
        self.each(self._be_admitted, self.members)
        self._make_volumes(first)
        self.each(lambda number: self.run(number, fencing.save_files(f"/kept/n{number}.tar")).check(), self.members)
        self.mount_volumes(first)
        self.workload.prepare(self.guests[first])
        for boot in boots:
            self.in_background(boot, self.begin_work)

    def _make_volumes(self, first: int) -> None:
        """Run `setup volume` on each node. The lab then mounts by itself, with the options that it has written."""
        waiver = ["--without-safe-writes"] if self.plan.waives_modules else []

        def set_up(number: int) -> None:
            self.run(number, self.volumes.activate()).check()
            for volume in self.volumes.all:
                how = ["--format", "--type", volume.filesystem] if number == first else []
                run_setup(self, number, volume.device, volume.point, *how, *waiver)

        self.run(first, self.volumes.make_devices()).check()
        set_up(first)
        self.each(set_up, self.members.keys() - {first})
        self.volumes.follow_the_setup(self.run(first, "cat /etc/fstab").check())
        self.each(lambda number: self.run(number, f"{self.volumes.unmount()} && : >/etc/fstab").check(), self.members)
        self.run(first, f"set -e\n{self.volumes.adjust()}").check()

    def boot_up(self, numbers: Iterable[int], *, harmed: bool = False) -> list[Boot]:
        """Boot nodes as far as they get without the cluster. A fence of their last boot may end them meanwhile."""
        boots = []
        for number in numbers:
            self.strip.on(number)
            self._new_life(number)
            release = source_without_hold() if self.plan.without_hold else None
            boots.append(Boot(number, self.guests[number], release, harmed=harmed))
        self.boots += boots
        for boot in boots:
            self.in_background(boot, lambda it: (it.guest.ready(), self._prepare(it.number)))
        for boot in boots:
            try:
                boot.up.result()
            except AssertionError as failure:
                raise Spoiled(f"n{boot.number} does not boot: {failure}") from failure
            if not boot.lives and not (self._kept / f"n{boot.number}.off").exists():
                raise Spoiled(f"n{boot.number} has died while it booted: {boot.guest.machine.console_tail()}")
        return boots

    def revive(self) -> list[Boot]:
        """Bring up all members that are off."""
        return self._join_in_background(self.boot_up(sorted(self.members.keys() - self.on)))

    def _join_in_background(self, boots: list[Boot]) -> list[Boot]:
        for boot in boots:
            self.in_background(boot, self.join)
        return boots

    def in_background(self, boot: Boot, step: Callable[[Boot], object]) -> None:
        """Have a node take a step, which ends early if it dies."""

        def take() -> None:
            _BRINGING_UP.boot = boot
            try:
                step(boot)
            except AssertionError:
                if boot.lives:
                    raise
            finally:
                _BRINGING_UP.boot = None

        boot.up = self._pool.submit(take)

    def join(self, boot: Boot) -> None:
        """All that a node does after its boot."""
        self.enter(boot)
        self.begin_work(boot)

    def enter(self, boot: Boot) -> None:
        """Start corosync and the daemons, and wait until the cluster admits mounts."""
        self.run(boot.number, fencing.before_corosync(self.plan)).check()
        self._corosync(boot.number)
        self._start_daemons(boot)
        self._be_admitted(boot.number)

    def begin_work(self, boot: Boot) -> None:
        """Mount, and start the jobs."""
        self.mount_volumes(boot.number)
        boot.jobs = self.workload.begin(boot.guest) if self.works else []

    def _start_daemons(self, boot: Boot) -> None:
        for daemon in (O2CB, OCFS2):
            how = f"replace {daemon} from {boot.release}" if boot.release else f"start {daemon}"
            self.run(boot.number, f"ours {how}").check()
            self.until(f"{daemon} of n{boot.number} is ready", partial(self.ready, boot.number, daemon))

    def _be_admitted(self, number: int) -> None:
        self.run(number, "ours ocfs2-cluster", 2 * PATIENCE).check()

    def mount_volumes(self, number: int) -> None:
        """A failure of another node may fail a mount. In a cluster that does no work, only GFS2's hold may."""

        def activated() -> bool:  # ocfs2-lvm@.service repeats this too
            done = self.run(number, self.volumes.activate())
            if done.code != 0 and self.works:
                self.notes.append(f"n{number} had to activate again: {' '.join(done.out.split())[-200:]}")
                time.sleep(2)
                return False
            done.check()
            return True

        self.until(f"n{number} has its devices", activated)
        if self.plan.panics:  # quick failures in a row look like panics, and an operator who knows better says so
            for volume in (it for it in self.volumes.all if it.filesystem == "gfs2"):
                self.run(number, f"{self.ctl} waive crash_loop {volume.device}")
        output = self.run(number, self.volumes.mount_as_at_boot(), 2 * PATIENCE).check()
        if "trying again" in output:
            failures = (line for line in output.splitlines() if line.startswith("mount"))
            assert self.works or all(os.strerror(errno.EAGAIN) in line for line in failures), output
            self.notes.append(f"n{number} had to mount again: {' '.join(output.split())[-200:]}")

    def _corosync(self, number: int) -> None:
        library = cache.program(Path(__file__).with_name("corosync_preload.c"), "-shared", "-fPIC")
        self._configure(number)
        self.begin(number, f"env LD_PRELOAD={library} corosync -f", "corosync")

    def _hardware(self, number: int) -> Hardware:
        return replace(super()._hardware(number), kept=self._kept)

    def _prepare(self, number: int) -> None:
        super()._prepare(number)
        if self.plan.write_through:  # the kernel then sends no flushes, as to a disk that says so itself
            self.run(number, "echo write through | tee /sys/block/*/queue/write_cache").check()

    def _prepare_machine(self, number: int) -> None:
        super()._prepare_machine(number)
        self._restore_files(number)

    def _restore_files(self, number: int) -> None:
        script = f"""
            set -e; modprobe gfs2
            mkdir -p /kept/n{number} /var/lib/ocfs2-controld; mount --bind /kept/n{number} /var/lib/ocfs2-controld
            [ ! -e /kept/n{number}.tar ] || tar -C / -xmf /kept/n{number}.tar
        """
        self.run(number, script).check()
        if not self.plan.waives_modules:
            for filesystem in set(self.plan.filesystems):
                self.run(number, safe_writes.load_command(self.rig.kind, self.rig.suite, filesystem)).check()

    def _settings(self) -> Settings:
        """By the size of the plan, whichever nodes are members at present."""
        return replace(super()._settings(), two_node=self.plan.nodes == 2)

    # Down.

    def end_work(self, boot: Boot) -> None:
        """End the jobs, and unmount."""
        self.end_jobs(boot)
        self.run(boot.number, self.volumes.unmount()).check()

    def end_jobs(self, boot: Boot) -> None:
        """Let the jobs finish their step."""
        boot.jobs = []
        self.workload.end(boot.guest, PATIENCE)

    def shut_down(self, boot: Boot) -> None:
        """In the order of the package's units."""
        self.end_work(boot)
        self.run(boot.number, self.volumes.deactivate()).check()
        self.run(boot.number, f"ours stop {OCFS2} USR1 && ours stop {O2CB} USR1").check()
        self.stop_corosync(boot.number)
        boot.shut_down = True
        boot.guest.power_off()

    def stop_corosync(self, number: int) -> None:
        """As its unit does it."""
        self.run(number, "corosync-cfgtool -H --force; while pgrep -x -r R,S,D corosync; do sleep 0.2; done").check()

    def restart_corosync(self, number: int) -> None:
        """Under live mounts."""
        self.stop_corosync(number)
        self._corosync(number)

    # The network and the fence device.

    def isolate(self, numbers: Iterable[int]) -> None:
        """These nodes reach each other and the storage, but no other node."""
        numbers = list(numbers)
        for card in range(self.rig.network.cards):
            self.lab.network.move(numbers, 1, card)

    def heal(self) -> None:
        """End all partitions, and the losses of paths."""
        for card in range(self.rig.network.cards):
            self.lab.network.move(list(self.guests), 0, card)
        if self.target:
            self.target.repair(self.guests)

    def _fence(self, ask: Path) -> None:
        if self.strip.acts.is_set() and any(ask.is_relative_to(boot.guest.out) for boot in self.running):
            self.strip.off(int(ask.name.partition(".")[0].removeprefix("n")))
            ask.unlink()

    def keep_disks(self, place: Path) -> None:
        """Copy the disks, because the output of fsck alone rarely shows what has caused the damage."""
        place.mkdir(parents=True, exist_ok=True)
        for index, disk in enumerate(self.disks):
            subprocess.run(("cp", "--sparse=always", disk.image, place / f"disk{index}"), check=True)

    def close(self) -> None:
        """End all guests, and then the threads that wait for them."""
        for boot in self.boots:
            boot.guest.power_off()
        self._pool.shutdown()
        super().close()
