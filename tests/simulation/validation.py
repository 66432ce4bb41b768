"""Seeded runs in which nodes take their turns of `ocfs2_ctl validate`, among all the faults of reservations."""

from tests.cluster.checked import OCFS2
from tests.cluster.validation import Turns
from tests.simulation.fencing import ReservationsCheckedCluster, ReservationsRun, StorageFaults
from tests.simulation.scheduler import STEPS


class ValidationCheckedCluster(Turns, ReservationsCheckedCluster):
    """The checked cluster."""


class ValidationFaults(StorageFaults):
    """Its faults, and the command."""

    cluster: ValidationCheckedCluster

    def on_validate(self, n):
        return self.cluster.begin_turn(n)


class ValidationRun(ReservationsRun):
    """One seeded run."""

    kind, faults_kind = ValidationCheckedCluster, ValidationFaults

    def __init__(self, seed, *, size=None, steps=2 * STEPS, recorded=False):
        super().__init__(seed, size=size, steps=steps, recorded=recorded)
        self.episodes += [ValidationRun.turn] * 80

    def _rest(self):
        self.lagging = set()
        self.until(lambda: not self.cluster.choices(), 2000)

    def turn(self):
        """A turn begins in a cluster at rest, and something happens at some point of it."""
        r, victim, other = self.random, self.somebody(), self.somebody()
        self.fault("heal")
        for n, node in list(self.cluster.nodes.items()):
            if self.cluster.knows_it_is_fenced(n) or not node.power:
                self.fault("power off", n, ())
                self.fault("power on", n, "", False)
        for fs in self.filesystems:
            self.fault("umount", victim, fs, False)
        self._rest()
        if self.chance(0.3):
            self.fault("mount", victim, "F", False)
        self.fault("validate", victim)
        self.walk(r.randrange(10 * self.size))
        self.lagging = {(kind, str(n)) for kind in ("turn", "hear", "removal") for n in self.some(0.3)}
        match r.randrange(8):
            case 0:
                self.fault("cut", (r.choice((victim, other)),), ())
            case 1 | 2:
                self.fault("fence now", other, victim)
            case 3:
                self.fault("kill", n := r.choice((victim, other)), OCFS2)
                self.fault("start", n, OCFS2)
            case 4:
                self.fault("mount", victim, "F", False)
            case 5:
                self.fault("validate", other)
            case 6:
                self.burst()
        self.walk(r.choice((30, 100)))
        self._rest()
