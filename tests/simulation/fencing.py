"""Seeded runs with the dlm driver that add the faults of fencing: those of operators and of the storage."""

from ocfs2_controld.core.settings import FencingKind
from tests.cluster.checked import OCFS2
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.reservations import Reservations, blank
from tests.simulation.dlm import DlmFaults, DlmRun
from tests.simulation.episodes import WALKS
from tests.simulation.scheduler import STEPS


class OperatorRun(DlmRun):
    """One seeded run with power fencing, lowered expected votes, fences on request, and holds during restarts."""

    def __init__(self, seed, *, size=None, steps=STEPS, recorded=False):
        super().__init__(seed, size=size or (2, 3, 2, 4)[seed % 4], steps=steps, recorded=recorded)
        self.cluster.restart = self.random.choice((0.0, 30.0))
        self.episodes += [OperatorRun.operator] * 4


class ReservationsCheckedCluster(Reservations, DlmCheckedCluster):
    """The checked cluster. Two nodes always have two_node, so that both fence."""

    def __init__(self, size, **options):
        super().__init__(size, **options | {"fencing": FencingKind.COMMAND, "two_node": size == 2})


class StorageFaults(DlmFaults):
    """The faults of a cluster with reservations."""

    cluster: ReservationsCheckedCluster

    def on_agent_times_out(self, which):
        calls = self.cluster.san.calls
        if calls:
            self.cluster.end_call(which % len(calls))
        return bool(calls)

    def on_storage_restarts(self):
        self.cluster.wipe()
        return True

    def on_unfence(self, n):
        """`ocfs2_ctl fence unfence`."""
        w = self.cluster
        if not w._is_idle(w.nodes[n]):
            return False
        w.poll(n, operator=True)
        return True

    def help_out(self, n):
        """What status advises: unfence a node that has lost its key, and reboot one for which that is refused."""
        w = self.cluster
        if self.on_unfence(n) and (state := w.nodes[n].ocfs2) is not None:
            obstacle = state.fencing.join_obstacle
            if obstacle is not None and obstacle.do.startswith("reboot"):
                w.power_off(n)
                w.power_on(n)


class ReservationsRun(OperatorRun):
    """One seeded run with fencing by SCSI reservations."""

    kind, faults_kind = ReservationsCheckedCluster, StorageFaults

    def __init__(self, seed, *, size=None, steps=STEPS, recorded=False):
        super().__init__(seed, size=size, steps=steps, recorded=recorded)
        r, w = self.random, self.cluster
        w.san = blank(r.choice((1, 2)))
        w.fence_delay = r.choice((0.0, 0.0, 20.0))
        self.episodes += [ReservationsRun.duel] * 8 + [ReservationsRun.lost_reservations] * 2

    def duel(self):
        """A partition heals during the fences, whose agents are slow, time out, or lose their daemon."""
        r, w = self.random, self.cluster
        for node in self.here("F", mounted=False):
            self.fault("mount", node.number, "F", False)
        self.until(lambda: not w.choices())
        self.fault("cut", (self.somebody(),), ())
        slow = [str(n) for n in self.some(0.6)]
        self.lagging = {("poll", n) for n in slow} | {("agent", n, str(i)) for n in slow for i in range(3)}
        self.until(lambda: len(w.san.calls) >= r.choice((1, 2)))
        self.walk(r.choice(WALKS))
        if self.chance(0.3):
            for _ in range(r.choice((1, 2))):
                self.fault("agent times out", r.randrange(4))
        elif self.chance(0.2):
            n = self.somebody()
            self.fault("kill", n, OCFS2)
            self.fault("start", n, OCFS2)
        if self.chance(0.8):
            self.fault("heal")
        self.walk(r.choice((32, 100)))

    def lost_reservations(self):
        """The storage loses all keys, around the time of a failure."""
        self.random.choice((self.recovery, self.lag))()
        self.fault("storage restarts")
        self.burst()
        self.until(lambda: False, 40)
        for n in self.some(0.8):
            self.fault("unfence", n)
