"""Seeded runs with the dlm driver that add the faults of fencing: those of operators and of the storage."""

from libo2cb.fence.scsi.abort import UNSEEN_ABORT_SECONDS
from ocfs2_controld.core.settings import FencingKind
from tests.cluster.checked import OCFS2
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.reservations import Reservations, blank
from tests.cluster.unreliable_array import UnreliableArray
from tests.simulation.dlm import DlmFaults, DlmRun
from tests.simulation.episodes import WALKS
from tests.simulation.scheduler import STEPS


class OperatorRun(DlmRun):
    """One seeded run with power fencing, lowered expected votes, fences on request, and holds during restarts."""

    def __init__(self, seed, *, size=None, steps=STEPS, recorded=True):
        super().__init__(seed, size=size or (2, 3, 2, 4)[seed % 4], steps=steps, recorded=recorded)
        self.cluster.restart = self.random.choice((0.0, 30.0))
        self.episodes += [OperatorRun.operator] * 4


class ReservationsCheckedCluster(Reservations, DlmCheckedCluster):
    """The checked cluster. Two nodes always have two_node, so that both fence."""

    def __init__(self, size, **options):
        super().__init__(size, **options | {"fencing": FencingKind.AUTOMATIC, "two_node": size == 2})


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

    def restore_access(self, n):
        """Disks without keys cannot tell a node that was away whether it is fenced. Status says to unfence it."""
        state = self._node(n).ocfs2
        check = state and getattr(state.fencing, "self_check", None)  # an early release asks no device
        if self.cluster.san.wiped and check and check.silence:
            self.on_unfence(n)

    def help_out(self, n):
        """What status advises: unfence a node that has lost its key, and reboot one for which that is refused."""
        w = self.cluster
        if self.on_unfence(n) and (state := w.nodes[n].ocfs2) is not None:
            obstacle = state.fencing.join_obstacle
            if obstacle is not None and obstacle.do.startswith("reboot"):
                w.power_off(n)
                w.power_on(n)


class ReservationsRun(OperatorRun):
    """One seeded run with fencing by SCSI reservations.

    It is not recorded, because the checkers of a history take a fenced node that keeps running for a writer.
    """

    kind, faults_kind = ReservationsCheckedCluster, StorageFaults

    def __init__(self, seed, *, size=None, steps=STEPS, recorded=False):
        super().__init__(seed, size=size, steps=steps, recorded=recorded)
        r, w = self.random, self.cluster
        w.san = blank(r.choice((1, (3, 2, 4)[seed % 3])))
        w.serial_nodes = (1,) if seed % 5 < 2 else ()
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


class ManyDisksRun(ReservationsRun):
    """One seeded run with four disks, in which fences meet each other, or a loss of quorum, between two commands."""

    def __init__(self, seed, *, size=None, steps=STEPS, recorded=False):
        super().__init__(seed, size=size, steps=steps, recorded=recorded)
        self.cluster.san, self.cluster.fence_delay = blank(4), 0.0
        self.episodes += [ManyDisksRun.race] * len(self.episodes)

    def race(self):
        r, w = self.random, self.cluster
        self.fault("heal")
        for node in self.here("F", mounted=False):
            self.fault("mount", node.number, "F", False)
        self._take_choices(lambda _: True)
        self.fault("cut", (self.somebody(),), ())
        self._take_choices(lambda it: it[0] != "agent")
        self._take_choices(lambda it: it[0] == "agent", r.randrange(6))
        if len(w.nodes) > 2 and w.san.calls:
            self.fault("cut", (w.san.calls[0].caller,), ())
            self._take_choices(lambda it: it[0] != "agent")
        self._take_choices(lambda it: it[0] == "agent")

    def _take_choices(self, is_wanted, most=3000):
        for _ in range(most):
            if not (choices := list(filter(is_wanted, self.cluster.choices()))):
                break
            self.do(self.random.choice(choices))


class ArrayCheckedCluster(UnreliableArray, ReservationsCheckedCluster):
    """The checked cluster on an unreliable array."""


class ArrayFaults(StorageFaults):
    """The faults of such an array."""

    cluster: ArrayCheckedCluster

    def on_gateways_split(self):
        self.cluster.split_gateways()
        return True

    def on_second_path_dies(self, n):
        self.cluster.lose_second_path(n)
        return n in self.cluster.dead_paths

    def on_empty_answers(self, nodes):
        self.cluster.empty = frozenset(nodes)
        return True

    def on_slow_aborts(self, seconds):
        self.cluster.abort_seconds = seconds
        return True

    def on_array_stalls(self, seconds):
        self.cluster.stalled_until = max(self.cluster.stalled_until, self.cluster.now + seconds)
        return True

    def on_key_comes_back(self, n):
        self.cluster.put_key_back(n)
        return self.cluster.life(n) in self.cluster.put_back

    def on_array_repaired(self):
        self.cluster.repair_array()
        return True

    def on_unfence(self, n):
        """That an operator registers a fenced node during empty answers is not modelled."""
        self.cluster.empty -= {n}
        return super().on_unfence(n)

    def repair_devices(self):
        self.cluster.repair_array()
        super().repair_devices()


class ArrayRun(ReservationsRun):
    """One seeded run with reservations on an unreliable array."""

    kind, faults_kind = ArrayCheckedCluster, ArrayFaults

    def __init__(self, seed, *, size=None, steps=STEPS, recorded=False):
        super().__init__(seed, size=size, steps=steps, recorded=recorded)
        self.episodes += [ArrayRun.split, ArrayRun.empty_answers, ArrayRun.slow_abort, ArrayRun.key_comes_back] * 10

    def _rest(self, seconds=0.0):
        """Let everything happen that is due within this time."""
        w, end = self.cluster, self.cluster.now + seconds
        for _ in range(3000):
            if choices := w.choices():
                self.do(self.random.choice(choices))
            elif any(w.now < wake <= end for wake in w.wakes()):
                self.pass_time()
            else:
                break

    def _mount_everywhere(self):
        self.fault("heal")
        for node in self.here("F", mounted=False):
            self.fault("mount", node.number, "F", False)
        self._rest()

    def _cut_one_off(self):
        victim = self.somebody()
        self.fault("cut", (victim,), ())
        return victim

    def split(self):
        """A fence reaches one gateway, and the path to the other may die."""
        self._mount_everywhere()
        self.fault("gateways split")
        self._cut_one_off()
        self._rest(self.random.choice((1.0, 25.0)))
        for n in self.some(0.7):
            self.fault("second path dies", n)
        self._rest(80.0)
        self.fault("array repaired")

    def empty_answers(self):
        self._mount_everywhere()
        self.fault("empty answers", tuple(self.some(0.7)))
        if self.chance(0.4):
            self._cut_one_off()
        self.walk(self.random.choice(WALKS))
        self.fault("array repaired")
        self._rest()

    def slow_abort(self):
        """The abort outlasts its command, and perhaps its daemon; or the array holds the victim's writes."""
        r, w = self.random, self.cluster
        self._mount_everywhere()
        self.fault(*r.choice((("slow aborts", r.uniform(1.0, UNSEEN_ABORT_SECONDS)), ("array stalls", 100.0))))
        victim = self._cut_one_off()
        self.until(lambda: w.writing_until.get(victim, 0) > w.now)
        if self.chance(0.3):
            self.fault("agent times out", r.randrange(4))
        elif self.chance(0.4) and w.san.calls:
            self.fault("kill", n := w.san.calls[0].caller, OCFS2)
            self.fault("start", n, OCFS2)
        self._rest(r.choice((5.0, 150.0)))
        self.fault("array repaired")

    def key_comes_back(self):
        """The victim has not read the disks in between. It may then reboot and rejoin during the second fence."""
        w = self.cluster
        self._mount_everywhere()
        victim = self._cut_one_off()
        self.lagging = {("poll", str(victim))}
        self.until(lambda: not w.can_write(victim) and not w.san.calls)
        self.fault("key comes back", victim)
        self.walk(self.random.choice(WALKS))
        if self.chance(0.5):
            self.fault("power off", victim, ())
            self.fault("power on", victim, "", False)
            self.fault("heal")
        self._rest(10.0)
