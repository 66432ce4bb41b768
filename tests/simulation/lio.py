"""Seeded runs with reservations on a LIO that holds the writes of failed nodes."""

from ocfs2_controld.core.events import FenceStuck, NoLongerStuck
from tests.cluster.checked import OCFS2
from tests.cluster.lio_target import LioTarget
from tests.simulation.episodes import WALKS
from tests.simulation.fencing import ArrayFaults, ArrayRun, ReservationsCheckedCluster
from tests.simulation.scheduler import PATIENCE, STEPS


class LioCheckedCluster(LioTarget, ReservationsCheckedCluster):
    """The checked cluster on such a target."""


class LioFaults(ArrayFaults):
    """The faults of the target and of the nodes' sessions. Those that a fence reads only once come between fences."""

    cluster: LioCheckedCluster

    def on_writes_are_held(self, seconds):
        self.cluster.hold_seconds = seconds
        return True

    def on_logins_are_refused(self):
        self.cluster.refuses = True
        return True

    def on_next_boot_has_other_sessions(self, n):
        self.cluster.renumber_sessions(n)
        return True

    def on_fence_as_stuck(self, n, victim):
        w = self.cluster
        state = w.nodes[n].ocfs2
        if n == victim or state is None or not state.complete or victim not in state.present:
            return False
        w.ocfs2(n, FenceStuck(state.present[victim].life, state.channel.change))
        return True

    def on_no_longer_stuck(self, n, victim):
        w = self.cluster
        if w.nodes[n].ocfs2 is None:
            return False
        w.ocfs2(n, NoLongerStuck(w.life(victim)))
        return True

    def on_setup_changes(self, what, n, other):
        w = self.cluster
        if w.san.calls or any(w.known.values()) or (what == "clone" and n == other):
            return False
        match what:
            case "old target":
                w.is_old = True
            case "session without a key":
                w.add_session(n, registered=False, announced=True)
            case "unannounced session":
                w.add_session(n, registered=True, announced=False)
            case "older release":
                w.announce_nothing(n)
            case "boots from iSCSI":
                w.boot_from_iscsi(n)
            case "clone":
                w.clone(other, n)
            case "clone with an older release":
                w.clone(other, n)
                w.announce_nothing(other)
        return True


SETUPS = (
    *("old target", "session without a key", "unannounced session", "older release", "boots from iSCSI", "clone"),
    "clone with an older release",
)


class LioRun(ArrayRun):
    """One seeded run on that target. It has the episodes of ReservationsRun, but not the faults of other arrays."""

    kind, faults_kind = LioCheckedCluster, LioFaults

    def __init__(self, seed, *, size=None, steps=STEPS, recorded=False):
        super().__init__(seed, size=size, steps=steps, recorded=recorded)
        self.episodes = [each for each in self.episodes if each not in vars(ArrayRun).values()]
        self.episodes += [LioRun.unusual_setup, LioRun.long_hold, LioRun.reboot_behind_a_write] * len(self.episodes)

    def play(self):
        """Few episodes fit into a run, so each begins with one of its own."""
        self.recover(PATIENCE)
        (self.unusual_setup, self.unusual_setup, self.long_hold, self.reboot_behind_a_write)[self.seed % 4]()
        super().play()

    def unusual_setup(self):
        """The target holds a write for a time that the wait covers, and a condition of the login may not be met."""
        r = self.random
        self._mount_everywhere()
        victim = self.somebody()
        self.fault("writes are held", r.choice((3.0, 25.0, 25.0)))
        if self.chance(0.15):
            self.fault("logins are refused")
        elif self.chance(0.8):
            self.fault("setup changes", r.choice(SETUPS), victim, self.somebody())
        self.fault(*r.choice((("cut", (victim,), ()), ("power off", victim, ()))))
        self._rest(80.0)
        self.fault("array repaired")

    def long_hold(self):
        """While a login waits, its call, its daemon or its node may end, or the victim may come back."""
        r, w = self.random, self.cluster
        self._mount_everywhere()
        self.fault("writes are held", r.choice((20.0, 150.0, 150.0)))
        victim = self._cut_one_off()
        for _ in range(8):
            if not any(w.known.values()):
                self._rest(7.0)
        if w.san.calls:
            caller, other = w.san.calls[0].caller, self.somebody()
            for fault in r.choice(
                (
                    [("agent times out", 0)],
                    [("kill", caller, OCFS2), ("start", caller, OCFS2)],
                    [("power off", caller, ())],
                    [("logins are refused",)],
                    [("fence now", other, victim)],
                    [("heal",)],
                    [("agent times out", 0), ("kill", victim, OCFS2), ("heal",)],
                )
            ):
                self.fault(*fault)
        self.walk(r.choice(WALKS))
        self._rest(r.choice((60.0, 200.0)))
        self.fault("array repaired")

    def _until_a_login(self, before, most=400):
        for _ in range(most):
            if self.cluster.logins > before:
                break
            if choices := self.cluster.choices():
                self.do(self.random.choice(choices))
            else:
                self.pass_time()

    def reboot_behind_a_write(self):
        """The victim boots as the login begins, or later. Meanwhile the call, its daemon or its node may end."""
        r, w = self.random, self.cluster
        self._mount_everywhere()
        self.fault("writes are held", 150.0)
        victim, before = self.somebody(), w.logins
        self.fault("power off", victim, ())
        self._until_a_login(before)
        if self.chance(0.7):
            self._rest(r.choice((0.0, 7.0)))
        if self.chance(0.5):
            self.fault("next boot has other sessions", victim)
        caller = w.san.calls[0].caller if w.san.calls else self.somebody()
        mishaps = (
            [],
            [("agent times out", 0)],
            [("kill", caller, OCFS2), ("start", caller, OCFS2)],
            [("power off", caller, ())],
            [("power off", victim, ()), ("power on", victim, "", False)],
            [("mount", victim, "F", False)],
        )
        for fault in (*r.choice(mishaps), ("power on", victim, "", False), *r.choice(mishaps)):
            self.fault(*fault)
            self.walk(r.choice(WALKS))
        self._rest(r.choice((60.0, 200.0)))
        self.fault("array repaired")


class MemberRun(LioRun):
    """One seeded run in which the victims are still members: they are stuck, or an operator asks for their fence."""

    is_aimed = True

    def play(self):
        """Around the first login, its call, its daemon or its node may end, and the victim may leave or reboot."""
        r, w = self.random, self.cluster
        self.recover(PATIENCE)
        self._mount_everywhere()
        self.fault("writes are held", r.choice((3.0, 25.0, 150.0, 150.0)))
        caller, victim, *others = r.sample(sorted(w.nodes), len(w.nodes))
        third, before = next(iter(others), caller), w.logins
        if self.chance(0.2):
            self.fault("setup changes", r.choice(SETUPS), victim, third)
        self.fault(r.choice(("fence now", "fence as stuck")), caller, victim)
        self._until_a_login(before, r.choice((2, 6, 100, 100, 100)))
        mishaps = (
            [],
            [("agent times out", 0)],
            [("no longer stuck", caller, victim)],
            [("logins are refused",)],
            [("kill", caller, OCFS2), ("start", caller, OCFS2)],
            [("kill", victim, OCFS2), ("start", victim, OCFS2)],
            [("kill", third, OCFS2), ("start", third, OCFS2)],
            [("kill", victim, OCFS2)],
            [("power off", caller, ())],
            [("power off", victim, ()), ("power on", victim, "", False)],
            [("cut", (victim,), ())],
            [("umount", victim, "F", False)],
            [("fence now", third, victim)],
        )
        for _ in range(2):
            if self.chance(0.4):
                self._rest(r.choice((0.0, 7.0)))
            for fault in r.choice(mishaps):
                self.fault(*fault)
                self.walk(r.choice(WALKS))
        self._rest(r.choice((60.0, 200.0)))
        self.fault("array repaired")
