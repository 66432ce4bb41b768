"""Decides whether a round has passed: by the data, by which nodes still run, and by status and the kernel logs."""

import re
import threading
import time
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from tests.failures.cluster import PATIENCE, Boot, Cluster
from tests.failures.pauses import Pauses
from tests.failures.workload import FILES, Job
from tests.real.vm.lab.guest import GuestDied, complaints

STATUS_SECONDS: Final = 15
"""How long after corosync's detection status may still say OK while I/O hangs."""
TIMING: Final = frozenset({"healthy node lost", "no recovery", "status OK"})
"""The findings that a fault of the lab can cause. It excuses no other."""
_DAMAGE: Final = frozenset({"files lost", "increments lost", "images damaged", "commits lost", "fsck"})
_STATUS_PAUSE: Final = 15
_FURTHER_LOOKS: Final = 3
_LONG_RECOVERY: Final = re.compile(r"\[recovery_(running|last_step)\]")
_STARVED: Final = 0.75
_WINDOW: Final = 10
"""A guest is starved if it has waited for a processor for that share of so many seconds."""
_GFS2_REPLAY: Final = re.compile(r"fsid=(\S+)\.\d+: jid=(\d+): Replaying journal\.\.\.(\w+) to")
_LOST_ITS_DISK: Final = re.compile(r"I/O error|reservation conflict")


@dataclass(frozen=True, slots=True)
class Finding:
    """A failed check."""

    kind: str
    text: str


def _has_second_replay(kernel_log: str) -> bool:
    replays = _GFS2_REPLAY.findall(kernel_log)
    return len(replays) > len(set(replays))


def known_causes(findings: Iterable[Finding], kernel_log: Iterable[str]) -> list[str]:
    """Hints for whoever reads the record of a round that has failed. They excuse nothing."""
    kinds = {finding.kind for finding in findings}
    log, hints = "\n".join(kernel_log) if kinds else "", []
    if "function = gfs2_make_fs_rw" in log:
        hints.append("GFS2's first mount has withdrawn in this series, as it can on Linux 6.12 if the array is slow")
    if not kinds & _DAMAGE:
        return hints
    if "recover_slot jid -2" in log:
        hints.append("GFS2 logged 'recover_slot jid -2' in this series, and may have skipped a journal")
    if _has_second_replay(log):
        hints.append("GFS2 replayed a journal twice from the same block in this series, perhaps because of a gap in it")
    return hints


class Checker:
    """Watches one cluster until it is closed.

    Attributes:
        findings: all so far.
        lost_files: the fsynced files that were not whole.
        lost_increments: how many.
        lost_commits: likewise, of the database.
        starved: why the present round may have been too slow; empty if the host has kept up.
    """

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self.findings: list[Finding] = []
        self.lost_files: set[str] = set()
        self.lost_increments = self.lost_commits = 0
        self.starved = ""
        self._checked_boots: list[Boot] = []
        self._pauses = Pauses(cluster.workload.rest / 1000)
        self._ends = threading.Event()
        for watch in (self._watch_status, self._watch_host, self._watch_pauses, self._watch_panics):
            threading.Thread(target=watch, daemon=True).start()

    def close(self) -> None:
        self._ends.set()

    def find(self, kind: str, text: str) -> None:
        if Finding(kind, text) not in self.findings:
            self.findings.append(Finding(kind, text))

    # Progress.

    def await_writes(self, boots: Sequence[Boot], *, needs_quorum: bool = False) -> None:
        """Wait until each job of these nodes has made two more steps, or its node is down.

        Args:
            boots: the nodes.
            needs_quorum: also return if too few are left for that.

        Raises:
            AssertionError: that does not happen.
        """
        cluster, marks = self._cluster, {}

        def is_late(boot: Boot) -> bool:
            if boot.up.done():
                boot.up.result()
            steps = {job: len(job.promises()) for job in boot.jobs if not job.errors() or boot.harmed}
            return not boot.jobs or any([count < marks.setdefault(job, count) + 2 for job, count in steps.items()])  # noqa: C419

        end = time.monotonic() + PATIENCE
        while late := [f"n{boot.number}" for boot in boots if boot.lives and is_late(boot)]:
            if needs_quorum and len(cluster.on) < cluster.plan.nodes - cluster.plan.spare:
                return
            assert not cluster.holders(), "a GFS2 volume is kept stopped"
            assert time.monotonic() < end, f"{', '.join(late)}: no writes for {PATIENCE:.0f} s"
            time.sleep(0.5)
        self.stop_at_damage()

    def _watch_status(self) -> None:
        """Ask the nodes on which a writer hangs, in turn: a guest pays a second of processor time for each status.

        Each death starts the allowed time anew. If a node fails just as another one's recovery ends, the writers hang
        throughout, but the second failure has yet to be detected.
        """
        allowed = self._cluster.plan.detection + STATUS_SECONDS
        seen: dict[Job, tuple[int, float]] = {}
        asked: dict[int, float] = {}
        deaths = 0
        while not self._ends.wait(1):
            now, hanging = time.monotonic(), []
            before, deaths = deaths, sum(not boot.lives for boot in self._cluster.boots)
            if deaths > before:
                seen.clear()
            for boot in self._cluster.running:
                for job in (job for job in boot.jobs if job.kind == FILES):
                    if boot.paused or job not in seen or seen[job][0] != job.progress():
                        seen[job] = job.progress(), now
                    elif now > seen[job][1] + allowed:
                        hanging.append((boot, job, *seen[job]))
            if hanging and now > max(asked.values(), default=0) + _STATUS_PAUSE:
                first = min(hanging, key=lambda it: asked.get(it[0].number, 0))
                asked[first[0].number] = now
                threading.Thread(target=self._ask_status, args=first, daemon=True).start()

    def _watch_panics(self) -> None:
        """End a guest that hangs in its panic, as User-Mode Linux sometimes does. It would count as a running node.

        Any other has exited by the next look. Whether the panic was justified is checked at the end of the round.
        """
        panicked: list[Boot] = []
        while not self._ends.wait(5):
            for boot in panicked:
                boot.guest.power_off()
            with suppress(OSError):  # the lab is being removed
                panicked = [it for it in self._cluster.running if "Kernel panic" in it.guest.machine.console_tail()]

    def _ask_status(self, boot: Boot, job: Job, progress: int, since: float) -> None:
        """Check status while a writer hangs.

        Right after a START, OK can be correct in two ways. A recovery that has just ended needs a moment to reach the
        writer. And status needs a few seconds to tell a long lock recovery from a usual one.
        """
        with suppress(GuestDied, OSError):
            if self._status(boot, job, since).code != 0:
                return
            for _ in range(_FURTHER_LOOKS):
                if self._goes_on(job, progress) or _LONG_RECOVERY.search(self._status(boot, job, since).out):
                    return
            if self._is_only_slow(job, progress):
                return
            if job.progress() == progress and boot.lives and job in boot.jobs and not job.errors():
                self.find("status OK", f"n{boot.number} said OK while {job.point} hung")

    def _is_only_slow(self, job: Job, progress: int) -> bool:
        """Whether the writer goes on once the large writers rest. Behind them, one file can take a minute."""
        with self._cluster.workload.resting() as has_large_writers:
            return has_large_writers and any(self._goes_on(job, progress) for _ in range(2 * _FURTHER_LOOKS))

    def _goes_on(self, job: Job, progress: int) -> bool:
        """Wait until the next look. The end of the round counts as progress."""
        return self._ends.wait(STATUS_SECONDS / _FURTHER_LOOKS) or job.progress() != progress

    def _status(self, boot: Boot, job: Job, since: float):
        """Run status, and keep its output with the logs."""
        seconds = time.monotonic() - since
        status = boot.guest.run(f"{self._cluster.ctl} status")
        with (boot.guest.out / "status").open("a") as kept:
            kept.write(f"{time.strftime('%T')}: {job.point} hangs for {seconds:.0f} s\n{status.out}\n")
        return status

    def _watch_host(self) -> None:
        waits: dict[object, deque[float]] = {}
        while not self._ends.wait(1):
            for boot in self._cluster.running:
                waited = waits.setdefault(boot.guest, deque(maxlen=_WINDOW + 1))
                waited.append(boot.guest.machine.waited())
                if boot.jobs and waited[-1] - waited[0] > _STARVED * _WINDOW:
                    self.starved = f"n{boot.number} waited {waited[-1] - waited[0]:.0f} of {_WINDOW} s for a processor"

    def _watch_pauses(self) -> None:
        while not self._ends.wait(0.25):
            jobs = (job for boot in self._cluster.running if not boot.paused for job in boot.jobs)
            self._pauses.note(time.monotonic(), {job: job.progress() for job in jobs if job.kind == FILES})

    # After a round.

    def check_replays(self) -> None:
        """No two running nodes have replayed the same journal of GFS2 from the same block.

        That overwrites newer data. The files need not show it, because another node may still write its copy back.
        """
        lines = []
        for boot in self._cluster.running:
            boot.guest.messages()
            lines += boot.guest.kernel
        if _has_second_replay("\n".join(lines)):
            self.find("second replay", "GFS2 has replayed a journal twice")

    def longest_pause(self, boots: Iterable[Boot]) -> float | None:
        """Since the last call, among the writers of those of these nodes that still run."""
        healthy = [boot.guest for boot in boots if boot.lives]
        return self._pauses.take(job for job in self._cluster.workload.jobs if job.guest in healthy)

    def check_data(self, reader: Boot, *, again: bool = False) -> None:
        """Every fsynced file is whole, no increment or commit is lost, and each closed image has all its flushes."""
        workload = self._cluster.workload
        if damaged := set(workload.damaged_files(reader.guest, PATIENCE, again=again)) - self.lost_files:
            self.lost_files |= damaged
            self.find("files lost", f"{len(damaged)}, such as {min(damaged)}")
        self._count_increments(workload.lost_increments(reader.guest, PATIENCE))
        for text in workload.images.damage(reader.guest):
            self.find("images damaged", text)
        if lost := workload.lost_commits(reader.guest, PATIENCE, again=again):
            self.lost_commits += lost
            self.find("commits lost", str(lost))

    def stop_at_damage(self) -> None:
        """A cluster with two writers of one counter may never settle, so do not wait for it.

        Raises:
            AssertionError: more increments have been lost.
        """
        if self._count_increments(self._cluster.workload.doubled_increments()):
            self.check_data(self._cluster.running[0])  # it may never mount again
            raise AssertionError("two nodes have held one lock")

    def _count_increments(self, lost: int) -> bool:
        if more := lost > self.lost_increments:
            self.find("increments lost", str(lost - self.lost_increments))
            self.lost_increments = lost
        return more

    def check_nodes(self, most: int | None) -> list[Boot]:
        """Only harmed nodes have died, and at most so many of them. Return those that have died since the last call."""
        new = [boot for boot in self._cluster.boots if not any(boot is it for it in self._checked_boots)]
        dead = [boot for boot in new if not boot.lives]
        died = [boot for boot in dead if not boot.shut_down]
        if healthy := [boot for boot in died if not boot.harmed]:
            self.find("healthy node lost", _names(healthy))
        elif most is not None and len({boot.number for boot in died}) > most:
            self.find("healthy node lost", f"{_names(died)} are down, and only {most} had to go")
        for boot in new:
            self._check_boot(boot, lost=boot.harmed and any(boot is it for it in died))
        self._checked_boots += dead
        return died

    def _check_boot(self, boot: Boot, *, lost: bool) -> None:
        """A node that was fenced off its disks may have had errors, and its filesystem may have panicked over them."""
        name, guest = f"n{boot.number}", boot.guest
        with suppress(GuestDied):
            guest.messages()
        console = guest.machine.serial.read_text(errors="replace").splitlines()
        output = list(dict.fromkeys((*guest.kernel, *console)))
        if lost:
            output = output[: next((at for at, line in enumerate(output) if _LOST_ITS_DISK.search(line)), None)]
        for line in [*complaints(output), *(line for line in output if "Kernel panic" in line)][:1]:
            self.find("kernel complained", f"{name}: {line}")
        for job in self._cluster.workload.jobs:
            if job.guest is guest and not lost and (errors := job.errors()):
                self.find("I/O error", f"{name}, {job.point}: {errors[0]}")
        for log in guest.out.glob("*.jsonl"):
            if "Traceback (most recent call last)" in log.read_text(errors="replace"):
                self.find("daemon crashed", f"{name}: {log.stem}")


def _names(boots: Iterable[Boot]) -> str:
    return ", ".join(f"n{boot.number}" for boot in boots)
