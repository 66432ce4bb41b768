"""A seeded run in which F is a GFS2 volume, and nodes fail while the kernels exchange their slots."""

from dataclasses import replace

from ocfs2_controld.core.events import Call
from tests.cluster.checked import OCFS2
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.dlm.gfs2 import GFS2, Gfs2Cluster
from tests.simulation.dlm import DlmFaults, DlmRun
from tests.simulation.episodes import WALKS


class Gfs2CheckedCluster(DlmCheckedCluster, Gfs2Cluster):
    """With the checks that depend on time.

    Attributes:
        blind: the boots whose kernel's log has been overwritten or switched off.
    """

    blind = _without_slots = frozenset()

    def _carry_out(self, node, call):
        space = node.kernel.dlm.spaces.get(call.fs)
        is_failure = call.call is Call.UNLINK and call.recover
        if is_failure and space and space.slots and (space.slots.erased or node.life in self.blind):
            self._without_slots |= {node.life}
        return super()._carry_out(node, call)

    def _ended(self, node, fs):
        if fs == GFS2:
            self._without_slots -= {node.life}
        super()._ended(node, fs)

    def may_have_lost_a_slot(self, node, fs):
        return fs == GFS2 and node.life in self._without_slots and node.ocfs2.local(fs).held


class Gfs2Faults(DlmFaults):
    """Adds the loss of the kernel's log, and the remedy for a held volume."""

    cluster: Gfs2CheckedCluster

    def on_overwrite_log(self, n: int) -> bool:
        node = self._node(n)
        node.kernel = replace(node.kernel, log=())
        self.cluster.blind |= {node.life}
        return node.power

    def on_log_off(self, n: int) -> bool:
        node = self._node(n)
        node.kernel = node.kernel.having(node.kernel.dlm.set_setting("log_info", 0))
        self.cluster.blind |= {node.life}
        return node.power

    def on_reset(self, n: int) -> bool:
        self.cluster.power_off(n)
        self.cluster.power_on(n)
        return True

    def help_out(self, n: int) -> None:
        if n in self.cluster.holders():
            for member in [m for m, node in self.cluster.nodes.items() if GFS2 in node.kernel.dlm.spaces]:
                self.apply("reset", member)


class Gfs2Run(DlmRun):
    """One seeded run."""

    kind, faults_kind = Gfs2CheckedCluster, Gfs2Faults

    def __init__(self, seed: int, **options) -> None:
        super().__init__(seed, **options)
        self.episodes += [Gfs2Run.during_the_exchange] * len(self.episodes)

    def prologue(self) -> None:
        """Every other run begins with that failure, because a cluster that is in trouble seldom gets so far."""
        if self.seed % 2:
            super().prologue()
            return
        *members, joiner = self.random.sample(sorted(self.cluster.nodes), self.size)
        for n in members[:3]:
            self.fault("join", n, "F")
            self.walk(2000)
            self.pass_time(0.1)
            self.walk(2000)
        self.fault("join", joiner, "F")
        self._fail_once_erased()

    def _erased(self) -> list[int]:
        spaces = {n: node.kernel.dlm.spaces.get(GFS2) for n, node in self.cluster.nodes.items()}
        return [n for n, it in spaces.items() if it and it.slots and it.slots.erased and it.slots.assigned]

    def during_the_exchange(self) -> None:
        self.begin_change("F")
        self._fail_once_erased()

    def _fail_once_erased(self) -> None:
        """A member dies when some kernel has erased its slots. That node then loses its log, its daemon, or both."""
        self.until(lambda: bool(self._erased()))
        n = self.random.choice(self._erased() or [self.somebody()])
        if self.chance(0.3):
            self.fault("log off", n)
        self._a_member_dies()
        for _ in range(self.random.randint(0, 2)):
            self.walk(self.random.choice(WALKS))
            self.fault("kill", n, OCFS2)
            if self.chance(0.7):
                self.fault("overwrite log", n)
            self.fault("start", n, OCFS2)
