"""One series: a cluster is made, goes through its rounds, and ends with fsck and a reading of all files."""

import random
import sys
import time
import traceback
from collections.abc import Callable, Sequence
from contextlib import closing, suppress
from functools import partial
from pathlib import Path

from libo2cb.daemon.cli import VERSION
from tests.failures import absent_nodes, image_rounds, large_tree, reconnect, rounds, second_link, slow_array, stuck  # noqa: F401 (they add rounds)
from tests.failures.checker import TIMING, Checker, Finding, known_causes
from tests.failures.cluster import Boot, Cluster, Spoiled
from tests.failures.ledger import Outcome, RoundRecord, SeriesRecord, commit
from tests.failures.pauses import longest_stop
from tests.failures.plan import Plan
from tests.failures.site import BusySite
from tests.failures.volumes import DAMAGED
from tests.failures.workload import FILES, LOCKS
from tests.real.vm.lab.corosync import OCFS2
from tests.real.vm.lab.guest import GuestDied
from tests.real.vm.lab.pool import VmLab

_STATE = """
timeout 20 {ctl} status; grep . /sys/kernel/dlm/*/recover_*; ss -tn; ps -eo pid,stat,wchan:30,args
"""


class Series:
    """Runs the rounds on a cluster.

    Args:
        cluster: with nothing on.
        logs: where the logs of all guests go if a round does not pass.
        log: gets a line for each round.
    """

    def __init__(self, cluster: Cluster, logs: Path, log: Callable[[str], None]) -> None:
        self.cluster, self.checker = cluster, Checker(cluster)
        self.records: list[RoundRecord] = []
        self._logs, self._log = logs, log
        self.fence_seconds = 0.0
        self._most: int | None = None
        self._held = False

    def close(self) -> None:
        self.checker.close()

    def run(self, names: Sequence[str], go_on: Callable[[], bool]) -> None:
        """After a round that was stuck the cluster gets a cold start, so that its data can still be checked."""
        if not self._run_round("start", self._start):
            return
        for index, name in enumerate(names):
            if go_on() and not self._run_round(name, partial(self._round, index, name)):
                self._run_round("cold start", self._cold_start)
                break
        self._run_round("fsck", self._finish)

    def _run_round(self, name: str, play: Callable[[], None]) -> bool:
        """Run a round and record it. Return whether it completed."""
        checker, began, before, ended = self.checker, time.monotonic(), len(self.checker.findings), False
        checker.starved, spoiled, self._most, self._held = "", "", None, False
        boots = self.cluster.running
        calls = [(boot, len(self._fence_calls(boot))) for boot in boots]
        logged = [(boot, len(self.cluster.lines(boot.number, OCFS2))) for boot in boots]
        try:
            play()
            ended = True
        except Spoiled as why:
            spoiled = str(why)
        except AssertionError as why:
            text = str(why)  # a command comes first, and its error last
            shortened = text if len(text) < 2000 else f"{text[:500]} ... {text[-1500:]}"
            checker.findings.append(Finding("no recovery", shortened))
            self.cluster.each(self._save_state, self.cluster.running)
        except Exception as error:  # noqa: BLE001 (a fault of the lab; the rounds so far still count)
            spoiled = f"a fault of the lab: {error!r}"
            traceback.print_exc()
        died, pause = checker.check_nodes(self._most), checker.longest_pause(boots)
        findings, notes, self.cluster.notes = checker.findings[before:], self.cluster.notes, []
        checker.findings[before:] = []
        if target := self.cluster.target:
            spoiled = spoiled or ("" if target.guest.machine.lives() else "the iSCSI target has crashed")
        # Ten seconds without a processor do not explain a wait of minutes.
        excuse = spoiled or (checker.starved if ended else "")
        outcome: Outcome = "passed"
        if findings or spoiled:
            outcome = "spoiled" if excuse and all(finding.kind in TIMING for finding in findings) else "failed"
        texts = [f"{finding.kind}: {finding.text}" for finding in findings] + ([excuse] if outcome == "spoiled" else [])
        texts += known_causes(findings, (line for boot in self.cluster.boots for line in boot.guest.kernel))
        brief, ran = (
            [text.partition("\n")[0][:160] for text in texts],
            any(not it.unplugged and it in boots for it in died),
        )
        agent = max((it for boot, old in calls if boot.lives for it in self._fence_calls(boot)[old:]), default=0.0)
        stops = [longest_stop(self.cluster.lines(boot.number, OCFS2), old) for boot, old in logged if boot.lives]
        stopped = max((seconds for seconds in stops if seconds is not None), default=None)
        self.records.append(RoundRecord(name, len(died), outcome, brief, pause, ran, self._held, agent, stopped))
        if outcome != "passed":
            self.cluster.keep(self._logs)
            texts.append(f"logs: {self._logs}")
        paused = "" if pause is None else f", writers paused for {pause:.0f} s"
        paused += "" if stopped is None else f", volumes stopped for {stopped:.0f} s"
        lines = (f"{name}: {outcome}, {len(died)} died, {time.monotonic() - began:.0f} s{paused}", *texts, *notes[:3])
        self._log("\n    ".join(lines))
        return ended

    def _fence_calls(self, boot: Boot) -> list[float]:
        """The seconds of each that a running node has made."""
        return [round(line.get("seconds", 0.0), 1) for line in self.cluster.lines(boot.number, OCFS2, "fence_answered")]

    def _save_state(self, boot: Boot) -> None:
        with suppress(GuestDied):
            boot.guest.machine.resume()
            (boot.guest.out / "state").write_text(boot.guest.run(_STATE.format(ctl=self.cluster.ctl), seconds=40).out)

    def _start(self) -> None:
        self.cluster.create()
        self.fence_seconds = self.cluster.fence_seconds()
        self.checker.await_writes(self.cluster.running)

    def _round(self, index: int, name: str) -> None:
        try:
            self._play(index, name)
        except AssertionError:
            if not (holders := self.cluster.holders()):
                raise
            self._reset_as_asked(holders[0])
        self._check_data()

    def _reset_as_asked(self, holder: Boot) -> None:
        """Do what status asks of the operator when GFS2 would skip a journal."""
        self.cluster.run(holder.number, "until ours ocfs2_ctl status | grep slot_lost; do sleep 1; done").check()
        self.cluster.notes.append(f"n{holder.number} kept a GFS2 volume stopped, so all nodes were reset")
        self._held = True
        self._power_off_all()
        self._restore()

    def _play(self, index: int, name: str) -> None:
        cluster, checker = self.cluster, self.checker
        context = rounds.RoundContext(cluster, checker, random.Random(f"{cluster.plan.seed} {index}"))  # noqa: S311 (no secret)
        try:
            rounds.ROUNDS[name].play(context)
        finally:
            self._most = context.most
        # Until corosync has noticed the failure, writes that go on prove nothing.
        time.sleep(cluster.plan.detection)
        checker.await_writes([boot for boot in cluster.running if not boot.harmed or boot.jobs], needs_quorum=True)
        cluster.heal()
        self._restore()

    def _restore(self) -> None:
        """Bring all nodes back. A fence that was begun earlier may still end one."""
        for _ in range(4):
            harmed = {boot.number for boot in self.cluster.boots if boot.harmed and boot.lives}
            for boot in self.cluster.revive():
                boot.harmed = boot.number in harmed
            self.checker.await_writes(self.cluster.running, needs_quorum=True)
            if self.cluster.on == sorted(self.cluster.members):
                for boot in self.cluster.running:
                    boot.harmed = False
                return
        raise AssertionError("nodes keep dying")

    def _check_data(self) -> None:
        self.checker.check_data(self.cluster.running[0])

    def _power_off_all(self) -> None:
        cluster = self.cluster
        for boot in cluster.running:
            boot.shut_down = True
            boot.guest.power_off()
        cluster.members = {number: cluster.rig.member(number) for number in range(1, cluster.plan.nodes + 1)}
        cluster.strip.acts.set()
        cluster.heal()

    def _cold_start(self) -> None:
        cluster = self.cluster
        self._power_off_all()
        cluster.works = False
        if cluster.target:
            cluster.target.restart()
        for boot in cluster.revive():
            boot.up.result()

    def _finish(self) -> None:
        cluster = self.cluster
        cluster.each(cluster.end_work, cluster.running)
        assert cluster.running, "no node is left"
        reader = cluster.running[0]
        damaged = False
        for volume in cluster.volumes.all:
            cluster.run(reader.number, f"blockdev --flushbufs {volume.device}").check()
            done = cluster.run(reader.number, volume.fsck)
            if damage := volume.damage(done.code, done.out):
                (reader.guest.out / f"fsck.{Path(volume.point).name}").write_text(done.out)
                self.checker.find("fsck", f"{volume.point} ({volume.filesystem}) {damage}")
            damaged |= damage == DAMAGED
        if damaged:
            cluster.keep_disks(self._logs)
        cluster.run(reader.number, cluster.volumes.mount()).check()
        self.checker.check_data(reader, again=True)


def run(
    plan: Plan,
    names: Sequence[str],
    logs: Path,
    go_on: Callable[[], bool] = lambda: True,
    log: Callable[[str], None] = lambda text: print(text, file=sys.stderr, flush=True),
) -> SeriesRecord:
    """Run these rounds, for as long as `go_on` allows.

    Raises:
        Unavailable: this machine cannot run the guests.
    """
    source = commit()
    with (
        VmLab.up("uml", plan.suite) as lab,
        closing((BusySite if plan.is_site else Cluster)(lab, plan)) as cluster,
        closing(Series(cluster, logs, log)) as series,
    ):
        series.run(names, go_on)
        return SeriesRecord(
            seed=plan.seed,
            date=time.strftime("%F"),
            commit=source,
            suite=plan.suite,
            kernel=".".join(map(str, lab.version)),
            nodes=plan.nodes,
            method=plan.method,
            filesystems=list(plan.filesystems),
            lvm=plan.lvm,
            files=cluster.workload.promised(FILES),
            increments=cluster.workload.promised(*LOCKS),
            lost_files=len(series.checker.lost_files),
            lost_increments=series.checker.lost_increments,
            rounds=series.records,
            release=VERSION,
            detection=round(plan.detection, 1),
            fence=series.fence_seconds,
            panics=plan.panics,
            barriers=cluster.volumes.gfs2_has_barriers,
            image_writes=cluster.workload.images.flushed,
            lost_image_writes=cluster.workload.images.lost,
            commits=cluster.workload.commits,
            lost_commits=series.checker.lost_commits,
        )
