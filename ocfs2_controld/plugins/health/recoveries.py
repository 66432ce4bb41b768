"""Tells a lock recovery that is at work from one that hangs. Pure.

No step of a recovery has a time limit, and with many cached locks a healthy one takes minutes. The kernel counts its
progress nowhere. But a recovery that only waits does no more than ask one node for its state once a second. So each of
these is a sign of work: a further step has been reached, the recovery's thread computes or wakes often, or the DLM
sends much data. Neither a thread nor a connection belongs to a known lockspace, so a sign counts for all of them.

All members wait while one works, so the nodes tell each other of their work.
"""

from collections.abc import Collection, Mapping
from typing import Final

from ocfs2_controld.plugins.health.sample import Sample
from protocol.frozen import EMPTY, frozen
from protocol.health import WORKING, Kind, Problem, Trait, has_trait

WORK_SECONDS: Final = 10.0
"""For how long after its last sign of work this node says that it is working."""
IDLE_SECONDS: Final = 30.0
"""For how long no member must have been working before a recovery counts as stuck."""
MIN_WAKEUPS: Final = 4.0
"""A thread that wakes this often in a second does more than poll, which wakes it twice."""
MIN_TICKS: Final = 2
"""The processor time between two samples that shows work. A thread that polls is charged a single tick now and then."""


@frozen
class ClusterView:
    """What is known about the recoveries beside this node's sample.

    Attributes:
        removing: the lockspaces from which this node's kernel is removing a former member.
        remote: the problems of the other nodes.
    """

    removing: frozenset[str] = frozenset()
    remote: tuple[Problem, ...] = ()

    def reports(self, lockspace: str, kind: Kind, detail: str | None = None) -> bool:
        """Return whether another node has a problem of this kind in the lockspace, and with this detail if given."""
        return any(
            problem.kind is kind and lockspace in problem.lockspaces and detail in {None, problem.detail}
            for problem in self.remote
        )


def breaks_network(problem: Problem, lockspace: str) -> bool:
    """Return whether a problem keeps the traffic of a lockspace from passing between two of its members."""
    return has_trait(problem.kind, Trait.UNREACHED) and not problem.idle and lockspace in problem.lockspaces


class RecoveryTracker:
    """Follows the signs of work of the recoveries on this node.

    Attributes:
        in_last_step: the lockspaces whose recovery is in its last step here.
    """

    def __init__(self) -> None:
        self.in_last_step: frozenset[str] = frozenset()
        self._previous = Sample()
        self._since_own_work: Mapping[str, float] = EMPTY
        self._since_any_work: Mapping[str, float] = EMPTY

    def update(self, step: float, peers: Mapping[str, Collection[int]], sample: Sample, view: ClusterView) -> None:
        """Take in a sample.

        Args:
            step: the seconds since the previous one.
            peers: the other members of each lockspace that the controller has started.
        """
        computes = self._computes(sample)
        is_busy = computes or self._wakes_often(step, sample)
        own_work, any_work, in_last_step = {}, {}, set()
        for name, recovery in sample.recoveries.items():
            if recovery.done:
                # The kernel sets that flag before it waits for the other members once more, and before the last step.
                if name in view.removing and computes:
                    in_last_step.add(name)
            elif name in peers:
                before = self._previous.recoveries.get(name)
                has_advanced = before is None or before.steps != recovery.steps
                sends = any(sample.endpoints.addresses.get(peer) in sample.sending for peer in peers[name])
                own_work[name] = any_work[name] = 0.0
                if not (has_advanced or is_busy or sends):
                    own_work[name] = self._since_own_work.get(name, 0.0) + step
                if own_work[name] >= WORK_SECONDS and not view.reports(name, Kind.RECOVERY_RUNNING, WORKING):
                    any_work[name] = self._since_any_work.get(name, 0.0) + step
        self._since_own_work, self._since_any_work = own_work, any_work
        self.in_last_step, self._previous = frozenset(in_last_step), sample

    def is_working(self, lockspace: str) -> bool:
        """Return whether this node has lately shown work on a recovery."""
        return self._since_own_work.get(lockspace, WORK_SECONDS) < WORK_SECONDS

    def is_stuck(self, lockspace: str) -> bool:
        """Return whether no member has shown work on a recovery for long."""
        return self._since_any_work.get(lockspace, 0.0) >= IDLE_SECONDS

    def _computes(self, sample: Sample) -> bool:
        for pid, thread in sample.recovery_threads.items():
            before = self._previous.recovery_threads.get(pid, thread)
            if thread.runnable or thread.ticks - before.ticks >= MIN_TICKS:
                return True
        return False

    def _wakes_often(self, step: float, sample: Sample) -> bool:
        for pid, thread in sample.recovery_threads.items():
            before = self._previous.recovery_threads.get(pid, thread)
            if thread.wakeups - before.wakeups > MIN_WAKEUPS * step:
                return True
        return False
