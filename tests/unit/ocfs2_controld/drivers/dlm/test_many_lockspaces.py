"""The cost of a recovery's steps and status reports with many lockspaces. Both block the event loop."""

import cProfile

import pytest

from tests.cluster.dlm.simulated import DlmSimulatedCluster
from tests.support.reports import cluster, report

FEW, MANY = 6, 60
LONG_WAIT = 8
"""Seconds after which each wait has been logged."""


class Counting(DlmSimulatedCluster):
    """Keeps the most calls that one of n1's steps has made since `most` was set."""

    most = None

    def _ocfs2_step(self, state, taken):
        if self.most is None or state is not self.nodes[1].ocfs2:
            return super()._ocfs2_step(state, taken)
        with cProfile.Profile() as profile:
            result = super()._ocfs2_step(state, taken)
        self.most = max(self.most, calls(profile))
        return result


def calls(profile):
    return sum(entry.callcount for entry in profile.getstats())


def recovered(sim, victim):
    sim.power_off(victim)


def not_fenced(sim, victim):
    sim.manual_fences = True
    sim.power_off(victim)


def back_before_its_entry_is_removed(sim, victim):
    sim.pause(1, "o2cb_controld")
    sim.power_off(victim)
    sim.wait(LONG_WAIT)
    sim.power_on(victim)


def failed_while_the_daemon_was_down(sim, victim):
    sim.kill_ocfs2(1)
    sim.power_off(victim)
    sim.wait(1)
    sim.start_ocfs2(1)


def cost(nodes, lockspaces, failure):
    """The calls of n1's longest step, and of its report afterwards. n2 has only the later half of the lockspaces."""
    sim = cluster(nodes, Counting, two_node=nodes == 2)
    for index in range(lockspaces):
        for number in sim.nodes:
            if number != 2 or index >= lockspaces // 2:
                sim.join(number, f"V{index:03}")
                sim.wait(0.1)
    sim.most = 0
    failure(sim, nodes)
    sim.wait(LONG_WAIT)
    report(sim, 1)  # the first one also builds the validators
    with cProfile.Profile() as profile:
        assert len(report(sim, 1).groups) == lockspaces
    return {"step": sim.most, "report": calls(profile)}


@pytest.mark.slow
@pytest.mark.parametrize("nodes", [2, 3])
@pytest.mark.parametrize(
    "failure", [recovered, not_fenced, back_before_its_entry_is_removed, failed_while_the_daemon_was_down]
)
def test_work_on_the_event_loop_grows_no_faster_than_the_lockspaces(nodes, failure):
    few, many = (cost(nodes, lockspaces, failure) for lockspaces in (FEW, MANY))
    growth = {what: many[what] / few[what] for what in few}
    # The margin is for `node_locks.linked`, which searches all lockspaces for each. Invariant 1 rests on that search,
    # so it is not cached, and it costs only one lookup for each pair.
    assert max(growth.values()) <= 1.1 * MANY / FEW, growth
