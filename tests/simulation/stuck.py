"""The administration simulation's episodes with faults of disks and DLM links. cluster/stuck.py checks each fence."""

from ocfs2_controld.core.turns import ATTEMPTS
from tests.cluster.hosts import CALL_TIMEOUT, CONNECT_TIMEOUT, MSGWAIT, Method
from tests.cluster.invariants import InvariantViolation
from tests.cluster.simulated import O2CB
from tests.cluster.stuck import HARMLESS, LIMIT, LOST, StuckNodes


class StuckFaults:
    """A mixin for the events of an episode. Each fault ends after its seconds."""

    cluster: StuckNodes

    def on_disk_fault(self, n, volumes, condition, seconds):
        w = self.cluster
        w.watch()
        w.disk_faults |= {(n, fs): condition for fs in volumes}
        w.after(seconds, lambda: [w.disk_faults.pop((n, fs), None) for fs in volumes])
        return True

    def on_journal_aborts(self, n, volumes, full, seconds):
        """After the seconds an operator has mounted the volumes anew."""
        w = self.cluster
        keys = [(w.life(n), fs) for fs in volumes if n in w.configured and fs in w.volumes_of(n)]
        w.watch()
        w.aborted = dict.fromkeys(keys, full) | w.aborted
        w.after(seconds, lambda: [w.aborted.pop(key, None) for key in keys])
        return bool(keys)

    def on_array_refuses_writes(self, seconds):
        w = self.cluster
        w.array_refuses = True
        w.after(seconds, lambda: setattr(w, "array_refuses", False))
        return True

    def on_link_fault(self, n, peers, seconds):
        w, pairs = self.cluster, {frozenset((n, peer)) for peer in peers if peer != n}
        w.watch()
        w.cuts |= pairs
        w.after(seconds, lambda: w.cuts.difference_update(pairs))
        return True

    def on_evidence_lags(self, lag, seconds):
        w = self.cluster
        w.lag = lag
        w.after(seconds, lambda: setattr(w, "lag", 0.01))
        return True

    def on_one_node_is_stuck(self, n, condition):
        """In a sound cluster the others must be rid of it in time, and run again."""
        w = self.cluster
        others = w.sharers(n) if n in w.configured else set()
        has_faults = w.disk_faults or w.cuts or w.aborted or w.array_refuses or w.failure_rate
        is_sound = self._is_whole() and not self._is_busy() and not has_faults
        is_on = all(map(w._watcher, w.configured)) and len({w.hosts[x].in_force for x in w.configured}) == 1
        callers = others - w.without_device
        if not (is_sound and is_on and callers and (len(w.configured) > 2 or w.nodes[n].ocfs2.engine.two_node)):
            return False
        life, seconds = w.life(n), LIMIT + 30 + (MSGWAIT if w.hosts[n].in_force is Method.SBD else 16)
        seconds += ATTEMPTS * (CALL_TIMEOUT + 15) * len(others & w.without_device)
        if condition == "aborted":
            self.on_journal_aborts(n, "FG", False, seconds)
        elif condition:
            self.on_disk_fault(n, "FG", condition, seconds)
        elif len(others) > 1 and all("F" in w.volumes_of(x) for x in (n, *others)):
            self.on_link_fault(n, w.configured, seconds)
        else:
            return False
        self.on_seconds(seconds)
        if w.nodes[n].power and w.life(n) == life:
            raise InvariantViolation(f"invariant 26: n{n} is stuck, and still runs after {seconds} s")
        if any(O2CB in w.nodes[x].paused for x in others):  # nothing can cut the kernel's TCP connect short
            self.on_seconds(CONNECT_TIMEOUT)
        if not all(it.running and n not in it.links for x in others for it in w.nodes[x].ocfs2.locals.values()):
            raise InvariantViolation(f"invariant 26: the others do not write {seconds} s after n{n} got stuck")
        return True


def stuck_episode(run):
    """Begin an episode with faults on one node, on some or on all. They flap, and heal at different times."""
    r, nodes = run.random, tuple(run.cluster.configured)
    if r.random() < 0.3:
        run.fault("one node is stuck", run.target, r.choice((*LOST, "aborted", "")))
        return
    if r.random() < 0.3:
        _journals_abort(run)
        return
    hit = r.choice(((run.target,), run._some_nodes(), nodes))
    for _ in range(r.choice((1, 1, 2, 3))):
        of_disks = r.random() < 0.6
        for n in hit:
            seconds = r.choice((8.0, 24.0, 36.0, 50.0, 62.0, 110.0))
            if of_disks:
                run.fault(
                    "disk fault", n, r.choice(("FG", "FG", "F", "G")), r.choice((*LOST, *LOST, *HARMLESS)), seconds
                )
            else:
                run.fault("link fault", n, r.choice((nodes, nodes, run._some_nodes())), seconds)
        if r.random() < 0.2:
            run.fault("evidence lags", r.choice((1.0, 3.0, 20.0)), r.choice((10.0, 60.0)))
        run.fault("seconds", r.choice((2.0, 14.0, 30.0, 38.0, 42.0, 70.0)))


def _journals_abort(run):
    """One node after another has a write refused, by its own path or by the array."""
    r = run.random
    if r.random() < 0.6:
        run.fault("array refuses writes", r.choice((60.0, 200.0)))
    for n in (run.target, *run._some_nodes())[:3]:
        run.fault("journal aborts", n, r.choice(("FG", "F", "G")), r.random() < 0.2, r.choice((24.0, 62.0, 110.0)))
        run.fault("seconds", r.choice((2.0, 30.0, 50.0, 70.0)))
