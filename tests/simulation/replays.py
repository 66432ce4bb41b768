"""Seeded runs in which nodes mount GFS2 while others replay its journals, and daemons restart during the hold."""

from dataclasses import replace

from tests.cluster.checked import OCFS2
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.dlm.replays import ReplayCluster, ReplayPort
from tests.simulation.dlm import DlmFaults, DlmRun
from tests.simulation.episodes import WALKS


class ReplayCheckedCluster(DlmCheckedCluster, ReplayCluster):
    """With the checks that depend on time."""

    def _choices_of_kernels(self):
        return [*super()._choices_of_kernels(), *self.steps_of_gfs2()]

    def do(self, choice):
        if choice[0] == "gfs2":
            self.advance_gfs2(self.nodes[int(choice[1])])
        else:
            super().do(choice)


class ReplayFaults(DlmFaults):
    """Adds the loss of the kernel's log."""

    def on_overwrite_log(self, n):
        node = self._node(n)
        node.kernel = replace(node.kernel, log=())
        return node.power

    def on_overflow_log(self, n):
        node = self._node(n)
        if happens := node.power and node.kernel.gfs2 is not None:
            ReplayPort(node, self.cluster).overflow()
        return happens


class ReplayRun(DlmRun):
    """In every other run, each first mount follows a crash. In every third, no daemon reads the lines of a replay."""

    kind, faults_kind = ReplayCheckedCluster, ReplayFaults

    def __init__(self, seed, **options):
        super().__init__(seed, **options)
        self.cluster.crashed = bool(seed % 2)
        self.cluster.overflows = seed % 3 == 2
        self.episodes += [ReplayRun.mounts_after_a_failure] * (len(self.episodes) // 2)

    def mounts_after_a_failure(self):
        self._a_member_dies()
        for _ in range(self.random.randint(1, 4)):
            self.walk(2000)
            self.pass_time(self.random.choice((0.1, 5.0, 24.0)))
            if self.chance(0.3):
                self.fault("overflow log", self.somebody())
            self.fault("join", self.somebody(), "F")
            self.walk(self.random.choice(WALKS))
            if self.chance(0.5):
                self.fault("kill", n := self.somebody(), OCFS2)
                if self.chance(0.5):
                    self.fault("overwrite log", n)
                self.fault("start", n, OCFS2)
