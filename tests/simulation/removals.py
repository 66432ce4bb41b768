"""Seeded runs in which the last step of a recovery takes time, while nodes boot, mount and are updated.

The drop of the caches ends most steps within seconds. One takes up to 20 minutes only if the locks stay: the files are
open, or the drop hangs.
"""

import random

from ocfs2_controld.plugins.health.last_step import DROP_AFTER_SECONDS
from tests.cluster.checked import O2CB, OCFS2
from tests.cluster.dlm.removals import RemovalCluster
from tests.simulation.dlm import DlmFaults, DlmRun
from tests.simulation.episodes import WALKS
from tests.simulation.scheduler import MOST

LENGTHS = (0.0, 0.0, 3.0, 45.0, 200.0, 1200.0)
DROP_SECONDS = (1.0, 5.0, 15.0)
HARMLESS = {
    *("mount", "join", "power on", "start", "kill", "update", "signal", "read all", "stranger", "garbage"),
    *("fence", "fence fails", "fence never"),
}
"""What may not stop a volume during the step. Everything else is an unmount, a restart of corosync, or a failure."""


class RemovalFaults(DlmFaults):
    """Counts the troubles."""

    def apply(self, name, *args):
        if name in HARMLESS or name == "power off":  # the cluster counts that
            return super().apply(name, *args)
        self.cluster.troubles += 1  # first, because a daemon may act on it at once
        applied = super().apply(name, *args)
        self.cluster.troubles -= not applied
        return applied

    def repair_devices(self):
        """The steps end within the time that the survivors get."""
        super().repair_devices()
        w = self.cluster
        w.step_seconds = lambda _number: 0.0
        w.step_ends = {key: min(end, w.now + 300.0) for key, end in w.step_ends.items()}

    def help_out(self, _n):
        """All trouble ends."""
        self.cluster.step_ends = dict.fromkeys(self.cluster.step_ends, self.cluster.now + 1.0)


class RemovalRun(DlmRun):
    """All nodes have a service manager, without which the restart of a daemon stops its lockspaces."""

    kind, faults_kind = RemovalCluster, RemovalFaults
    locks_stay = 0.15
    """The share of the steps that no drop ends."""

    def __init__(self, seed, **options):
        super().__init__(seed, **options)
        lengths = random.Random(f"steps of {seed}")  # noqa: S311 (reproducible, also with decisions omitted)
        drops = random.Random(f"drops of {seed}")  # noqa: S311 (likewise)

        def step_seconds(_number):
            search = lengths.choice(LENGTHS)
            if drops.random() < self.locks_stay:
                return search
            return min(search, DROP_AFTER_SECONDS + drops.choice(DROP_SECONDS))

        self.cluster.step_seconds = step_seconds
        self.cluster.unparked = frozenset()
        self.episodes += [RemovalRun.return_during_the_step] * len(self.episodes)

    def return_during_the_step(self):
        """One member fails or unmounts in a calm cluster. Then it returns, and only routine things happen."""
        r = self.random
        while self.repair():
            self.walk(MOST)
        for node in self.here("F", mounted=False):
            self.fault("mount", node.number, "F", False)
        self._let_pass(1300.0)
        n = self.somebody()
        if self.chance(0.7):
            self.fault("power off", n, ())
        else:
            self.fault("umount", n, "F", False)
        for _ in range(r.randint(2, 8)):
            r.choice((self._boot_and_mount, self._boot_and_mount, self._replace_daemons))()
            self.walk(r.choice(WALKS))
            if self.chance(0.6):
                self._let_pass(r.choice((0.1, 5.0, 12.0, 40.0)))

    def _boot_and_mount(self):
        for n in self.cluster.nodes:
            self.fault("power on", n, "", False)
            self.walk(self.random.choice(WALKS))
            self.fault("mount", n, self.random.choice(self.filesystems), False)

    def _replace_daemons(self):
        nodes = self.some(1.0) if self.chance(0.05) else (self.somebody(),)
        for daemon in (O2CB, OCFS2):
            for n in nodes:
                self.fault("kill", n, daemon)
            for n in nodes:
                self.walk(self.random.choice(WALKS))
                self.fault("start", n, daemon)

    def _let_pass(self, seconds):
        """Nobody is late, and the fence devices work."""
        w = self.cluster
        end = w.now + seconds
        for _ in range(20):
            self.walk(MOST)
            if w.fences and self.fault("fence", 0):
                continue
            before = w.now
            self.pass_time(end - before)
            if not before < w.now < end:
                break
        self.walk(MOST)


class OpenFilesRun(RemovalRun):
    """No drop ends a step."""

    locks_stay = 1.0
