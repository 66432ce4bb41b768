"""kill -9 of a real daemon before each of its system calls that touch kernel tree, locks or sockets.

    python -m tests.process.killpoints --list                 the call sites of all scenarios
    python -m tests.process.killpoints --scenario death       one kill for each site of a scenario
    python -m tests.process.killpoints --site "flock run/"    only sites whose line in the list has this text
    python -m tests.process.killpoints --all                  also for each path and each count of a site

A scenario is first recorded twice; a site is a call that occurs in both recordings. For each site the scenario is then
run with the kill, the daemon is restarted, the cluster settles, and the invariants are checked.
"""

import argparse
import hashlib
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.process.kill_scenarios import SCENARIOS, Scenario, Stage
from tests.process.killsites import KillPlan, Places, Site, Strace, calls, kill_plans, killed_at
from tests.process.lab import CLUSTER, DAEMONS, O2CB, Daemon, Lab, Node, until
from tests.support.waiting import DEADLINE

if TYPE_CHECKING:
    from libo2cb.status.schema import Ocfs2Report
    from libo2cb.status.schema_groups import Lost

PATIENT: Final = 4 * DEADLINE
"""Seconds for a scenario under strace, which greatly slows down programs such as a fence command."""
TRIES: Final = 3
"""Attempts for each site. One that is chosen by count can be missed if calls come in another order."""


class MissedError(AssertionError):
    """The daemon was not killed at its site."""


@dataclass(frozen=True, slots=True)
class Kill:
    """A kill that was made.

    Attributes:
        site: where the daemon died.
        tries: the number of attempts.
        seconds: the duration of the last attempt.
    """

    site: Site
    tries: int
    seconds: float


class KillLab:
    """A lab of two nodes in which one scenario is run repeatedly.

    Args:
        lab: the cluster.
        scenario: the scenario.
    """

    def __init__(self, lab: Lab, scenario: Scenario) -> None:
        self.lab = lab
        self.scenario = scenario
        self.n1: Final[Node] = lab["n1"]
        self._runs = count(1)

    @classmethod
    @contextmanager
    def open(cls, scenario: Scenario) -> Iterator["KillLab"]:
        """Open it with its own lab. At the end all daemons must be alive, and all invariants must hold."""
        with Lab.up(2, scenario.settings) as lab:
            it = cls(lab, scenario)
            yield it
            broken = lab.final_violations()
            assert not broken, broken

    def record(self, *, each: bool = False) -> list[KillPlan]:
        """Record twice, and return how to hit each site that occurs in both, in the order of the first."""
        first, second = (self._recording(each=each) for _ in range(2))
        return [shot for shot in first if shot in set(second)]

    def _recording(self, *, each: bool) -> list[KillPlan]:
        stage = self._stage()
        traces: list[tuple[Daemon, Places, Strace]] = []
        with ExitStack() as attached:
            for daemon in DAEMONS:
                places = Places.of(self.n1, daemon, stage.volume)
                output = self.lab.sandbox.root / f"{stage.volume.label}.{daemon}.strace"
                trace = attached.enter_context(Strace.recorder(self.n1.process(daemon).pid, output))
                traces.append((daemon, places, trace))
            self.scenario.begin(stage)
            until(f"{self.scenario.name} is over", lambda: self.scenario.over(stage), PATIENT)
            for *_, trace in traces:
                trace.stop()
        self._rests(stage)
        self._reset(stage)
        return [
            shot
            for daemon, places, trace in traces
            for shot in kill_plans(calls(trace.lines(), places), self.scenario.name, daemon, each=each)
        ]

    def kill(self, shot: KillPlan, tries: int = TRIES) -> Kill:
        """Kill at a site, restart the daemon, and check the invariants.

        Raises:
            MissedError: the daemon was never killed there.
            AssertionError: the recovery was wrong; the text names the site.
        """
        for tried in range(1, tries + 1):
            start = time.monotonic()
            try:
                died = self._once(shot)
            except AssertionError as error:
                raise AssertionError(
                    f"after a kill before {shot.site} (call {shot.when} of a thread): {error}"
                ) from error
            if any(site == shot.site for site in died):
                return Kill(shot.site, tried, time.monotonic() - start)
        raise MissedError(f"not killed before {shot.site}, but before {', '.join(map(str, died)) or 'nothing'}")

    def _once(self, shot: KillPlan) -> list[Site]:
        """Run the scenario with a kill. Return the sites at which the daemon's threads died; none if it survived."""
        stage, daemon = self._stage(), shot.site.daemon
        victim = self.n1.process(daemon)
        places = Places.of(self.n1, daemon, stage.volume)
        output = self.lab.sandbox.root / f"{stage.volume.label}.strace"
        died: list[Site] = []
        with Strace.killer(victim.pid, output, shot, places) as strace:
            self.scenario.begin(stage)
            what = f"{self.scenario.name} is over, or {daemon} is killed"
            until(what, lambda: not victim.alive() or self.scenario.over(stage), PATIENT)
            if self._goes_on(daemon):
                strace.stop()
            else:
                strace.ended()
        # If it was killed while strace detached, the place is unknown, and the kill does not count.
        if not self._goes_on(daemon):
            died = [Site(self.scenario.name, daemon, c.name, c.about) for c in killed_at(strace.lines(), places)]
            self.n1.start(daemon)
        self._rests(stage)
        self._new_client(stage)
        self._reset(stage)
        return died

    def _goes_on(self, daemon: Daemon) -> bool:
        """Whether a daemon is alive and has finished its pending work, which it shows by answering a new request."""
        victim, ask = self.n1.process(daemon), self.n1.o2cb if daemon == O2CB else self.n1.ocfs2

        def is_known() -> bool:
            return not victim.alive() or ask() is not None

        until(f"{daemon} answers, or is killed", is_known)
        return victim.alive()

    def _stage(self) -> Stage:
        """Let the cluster settle, and prepare the scenario."""
        number = next(self._runs)
        stage = Stage(self.lab, self.lab.volume(f"v{number}"), f"10.0.{1 + number // 250}.{1 + number % 250}")
        self.scenario.before(stage)
        self.n1.mark()
        return stage

    def _rests(self, stage: Stage) -> None:
        """Wait until the cluster settles in a consistent state, and check the invariants."""
        for tool in stage.tools:
            tool.wait()
        for node in self._on():
            node.ready()
        self._fence()
        self.lab.rest()
        addresses = {node["name"]: node["address"] for node in self.lab.hub("status")["nodes"]}
        on = {node.name: addresses[node.name] for node in self._on()}
        for node in self._on():
            _is_consistent(node, on)
        broken = self.lab.violations(at_rest=True)
        assert not broken, broken

    def _fence(self) -> None:
        """With manual fencing, acknowledge each node that is off and waited for."""
        if self.scenario.settings.fencing != "manual":
            self.n1.until_ocfs2("nobody is unfenced", lambda r: not r.unfenced)
            return
        for name in sorted({lost.name for lost in _waits(self.n1)} - {n.name for n in self._on()}):
            self.n1.fenced(name)

    def _new_client(self, stage: Stage) -> None:
        """Check that a new client can mount and unmount."""
        fresh = self.lab.volume(f"{stage.volume.label}b")
        self.n1.mount(fresh, "/fresh")
        self.n1.group(fresh, members=["n1"], links=[1], mount_points=["/fresh"])
        self.n1.umount("/fresh")

    def _reset(self, stage: Stage) -> None:
        """Power all nodes on, and unmount everything."""
        if not self.lab.is_on("n2"):
            self.lab.power_on("n2")
            self.lab["n2"].ready()
        for node in self._on():
            for mount in node.mounts.mounts():
                node.umount(mount.mount_point)
            node.until_ocfs2("every group is left", lambda r: not any(g.here for g in r.groups) and not r.live_regions)
        self.lab.rest()
        stage.volume.path.unlink()

    def _on(self) -> list[Node]:
        return [node for node in self.lab.nodes.values() if self.lab.is_on(node.name)]


def _waits(node: Node) -> list["Lost"]:
    report = node.until_ocfs2("it is ready", lambda r: r.ready)
    return [lost for lost in (*report.unfenced, *(lost for g in report.groups for lost in g.lost)) if not lost.fenced]


def _is_consistent(node: Node, on: dict[str, str]) -> None:
    """Compare the daemon's mounts, regions, links and nodes with the kernel's. `on`: the running nodes' addresses."""
    node.until_ocfs2("its running groups are what it mounts, and its regions", lambda r: _agrees(node, r))
    until(f"the node entries of {node.name} are {on}", lambda: node.addresses() == on)
    for region in _regions(node):
        dead = {e.name for e in region.iterdir() if e.is_symlink()} - set(on)
        assert not dead, f"{node.name} links {dead}, which are off"


def _regions(node: Node) -> list[Path]:
    heartbeat = node.home.root / "kernel" / "tree" / CLUSTER / "heartbeat"
    return [entry for entry in heartbeat.iterdir() if entry.is_dir()]


def _agrees(node: Node, report: "Ocfs2Report") -> bool:
    """Whether the mount table, the running groups and the regions have the same filesystems."""
    mounted = {mount.uuid for mount in node.mounts.entries()}
    running = {group.fs for group in report.groups if group.here and group.state == "running"}
    here = {group.fs for group in report.groups if group.here}
    return mounted == running == here == {region.name for region in _regions(node)}


def share(all_shots: Iterable[KillPlan], size: int) -> list[KillPlan]:
    """A sample of this size, chosen by a hash of the site, so that it is the same in every run."""
    by_hash = sorted(all_shots, key=lambda shot: hashlib.sha256(str(shot.site).encode()).digest())
    return sorted(by_hash[:size], key=lambda shot: shot.site)


def run(scenario: Scenario, size: int | None, *, each: bool = False) -> tuple[list[Kill], int]:
    """Kill at a sample of a scenario's sites (None: at all). Return the kills, and the number of sites.

    Raises:
        AssertionError: a kill was missed, or the recovery from it was wrong.
    """
    with KillLab.open(scenario) as it:
        found = it.record(each=each)
        chosen = found if size is None else share(found, size)
        return [it.kill(shot) for shot in chosen], len(found)


def _list(scenarios: Iterable[Scenario], *, each: bool) -> None:
    total = 0
    for scenario in scenarios:
        with KillLab.open(scenario) as it:
            found = it.record(each=each)
        for shot in found:
            by = shot.path or "by count"
            print(f"{shot.site}   [{by}, {shot.when}]")
        print(f"{scenario.name}: {len(found)} sites", flush=True)
        total += len(found)
    print(f"{total} sites in all")


def _kill(scenarios: Iterable[Scenario], *, each: bool, size: int | None, only: str) -> int:
    """Kill at all chosen sites, and return the number of failures. Each failure is followed by a new lab."""
    failed = made = 0
    for scenario in scenarios:
        left: list[KillPlan] | None = None
        while left is None or left:
            try:
                with KillLab.open(scenario) as it:
                    if left is None:
                        found = it.record(each=each)
                        wanted = [shot for shot in found if only in str(shot.site)]
                        left = wanted if size is None else share(wanted, size)
                        print(f"{scenario.name}: {len(left)} of {len(found)} sites", flush=True)
                    while left:
                        kill = it.kill(left.pop(0))
                        made += 1
                        tries = f", at the {kill.tries}. try" if kill.tries > 1 else ""
                        print(f"  {kill.seconds:4.1f} s  {kill.site}{tries}", flush=True)
            except AssertionError as error:
                failed += 1
                print(f"  FAILED {error}", flush=True)
                if left is None:
                    break
    print(f"{made} kills survived, {failed} failed")
    return failed


def main() -> int:
    """Run the command."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.process.killpoints", description=(__doc__ or "").split("\n")[0]
    )
    parser.add_argument(
        "--scenario", "--scene", action="append", choices=[s.name for s in SCENARIOS], help="run only this scenario"
    )
    parser.add_argument("--all", action="store_true", help="kill at every path and call count of each site")
    parser.add_argument("--list", action="store_true", help="list the sites, and exit")
    parser.add_argument("--share", type=int, metavar="N", help="only N sites of each scenario, by a hash of the site")
    parser.add_argument("--site", default="", metavar="TEXT", help="only sites whose line in --list has this text")
    options = parser.parse_args()
    scenarios = [s for s in SCENARIOS if options.scenario is None or s.name in options.scenario]
    if options.list:
        _list(scenarios, each=options.all)
        return 0
    return 1 if _kill(scenarios, each=options.all, size=options.share, only=options.site) else 0


if __name__ == "__main__":
    sys.exit(main())
