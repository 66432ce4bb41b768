"""A fence that keeps failing goes round the members, of a lost node and of a stuck one."""

from itertools import pairwise

import pytest

from libo2cb.status.facts import Facts
from libo2cb.status.verdict import findings
from ocfs2_controld.core.events import Proof
from ocfs2_controld.plugins.health.fence_advice import Situation
from ocfs2_controld.plugins.stuck.report import with_countdown
from tests.cluster.hosts import Method
from tests.cluster.simulated import OCFS2, uuid
from tests.cluster.stuck import LIMIT, StuckNodes
from tests.simulation.administration import Administration
from tests.simulation.older import NoHistory
from tests.simulation.scheduler import begin
from tests.support.reports import mentions, report

HOUR = 3600.0


class WrongPasswords(StuckNodes):
    """The device refuses the calls of `refused` after a second. `log` has the time, caller and target of each call."""

    def __init__(self, size):
        super().__init__(size, Method.POWER, 0)
        self.refused, self.log = set(), []

    def _refusal(self, call):
        target = call.action.life.node
        assert [it for it in self.calls if it.action.life.node == target] == [call], "two nodes call at once"
        self.log.append((self.now, call.caller.node, target))
        is_refused = self.refused & {call.caller.node, (call.caller.node, target)}
        return (Proof.NOTHING, "login failed") if is_refused else super()._refusal(call)


class Scene(Administration):
    def __init__(self, size, refused, *, manual=(), outdated=(), mounted=None):
        super().__init__(w := WrongPasswords(size), lambda _: None)
        w.refused, w.outdated = set(refused), frozenset(outdated)
        for n in manual:
            w.hosts[n].method = Method.MANUAL
        try:
            begin(w)
        except NoHistory as why:
            pytest.skip(f"needs the repository's history: {why}")
        for n in mounted or w.nodes:
            self.on_mount(n, "F", hold=False)
            self.on_seconds(1)

    def lose(self, n, how="cut off"):
        if how == "stuck":
            self.cluster.watch()
            self.on_seconds(10)
            self.on_disk_fault(n, "F", "stalls", 2 * HOUR)
            self.on_seconds(LIMIT)
        else:
            self.on_partition((n,))

    def callers(self):
        return [caller for _, caller, _ in self.cluster.log]

    def pauses(self):
        return [later[0] - earlier[0] for earlier, later in pairwise(self.cluster.log)]

    def runs_without(self, n):
        kernel = self.cluster.nodes[1].kernel
        return kernel.runs(uuid("F")) and n not in self.cluster.nodes[1].linked(uuid("F"))


both = pytest.mark.parametrize("how", ["cut off", "stuck"])


@both
def test_after_two_failures_the_next_member_tries(how):
    it = Scene(4, refused=(1, 2))
    it.lose(4, how)
    it.on_seconds(90)
    assert (it.callers(), it.runs_without(4)) == ([1, 1, 2, 2, 3], True)
    assert not it.cluster.nodes[3].ocfs2.fencing.unable


@both
def test_a_member_without_a_method_is_left_out(how):
    it = Scene(4, refused=(1,), manual=(2,), mounted=(1, 3, 4))
    it.lose(4, how)
    it.on_seconds(60)
    assert (it.callers(), it.runs_without(4)) == ([1, 1, 3], True)


@both
def test_a_device_that_refuses_calls_for_15_s_is_called_again_soon(how):
    it = Scene(3, refused=(1, 2))
    it.lose(3, how)
    while not it.callers():
        it.on_seconds(1)
    it.on_seconds(15)
    it.cluster.refused.clear()
    it.on_seconds(25)
    assert it.runs_without(3)


@pytest.mark.long
@both
def test_it_goes_round_again_with_one_call_a_minute(how):
    it = Scene(4, refused=(1, 2, 3))
    it.lose(4, how)
    it.on_seconds(20 * 60)
    assert it.callers()[:18] == [1, 1, 2, 2, 3, 3] * 3
    assert all(60 <= pause < 75 for pause in it.pauses()[-6:])
    it.cluster.refused.remove(2)
    it.on_seconds(6 * 75)
    assert it.runs_without(4)


@both
def test_the_only_node_with_a_method_keeps_its_back_off(how):
    it = Scene(3, refused=(1,), manual=(2,), mounted=(1, 2, 3) if how == "cut off" else (1, 3))
    it.lose(3, how)
    it.on_seconds(240)
    assert set(it.callers()) == {1}
    assert all(0 <= pause - usual < 10 for pause, usual in zip(it.pauses()[:5], (5, 10, 20, 40, 60), strict=True))


def test_each_node_that_has_tried_keeps_its_error_and_the_advice():
    it = Scene(4, refused=(1, 2, 3))
    it.lose(4)
    it.on_seconds(30)
    for n, outlook in ((1, "next attempt in"), (2, "it is n1's turn"), (3, "it is n1's turn")):
        [found] = [x for x in findings(Facts(ocfs2=report(it.cluster, n))) if x.code == "fence_failed"]
        assert mentions(found, f'on n{n}: attempt 2 failed, "login failed"; {outlook}')
        assert mentions(found, "ocfs2_ctl fence ack n4")


def test_status_says_where_the_fence_of_a_stuck_node_has_failed():
    it = Scene(3, refused=(1, 2))
    it.lose(3, "stuck")
    it.on_seconds(60)
    w = it.cluster
    [node] = with_countdown(report(w, 2), w.watchers[2].machine, Situation(w.nodes[2].ocfs2, {}), w.now).stuck.nodes
    assert "has failed on n1 and n2, and it is n1's turn" in node.obstacle


def test_a_fence_comes_back_from_a_daemon_that_hangs():
    it = Scene(3, refused=(1,), mounted=(1, 3))
    it.lose(3)
    it.on_seconds(3)
    it.cluster.pause(2, OCFS2)
    it.on_seconds(10)
    it.cluster.refused.clear()
    it.on_seconds(80)
    assert (it.callers(), it.runs_without(3)) == ([1, 1, 1], True)


def test_a_fence_comes_back_at_once_if_the_next_node_fails_too():
    it = Scene(5, refused=(1, 2), manual=(3, 4))
    it.lose(5)
    it.on_seconds(9)
    assert it.callers() == [1, 1, 2]
    it.on_power_loss(2, connecting=False)
    it.on_seconds(1)
    assert [(caller, target) for _, caller, target in it.cluster.log[3:]] == [(1, 2)]


def test_two_targets_that_different_members_can_reach():
    it = Scene(5, refused=(1, (2, 4), (3, 5)))
    it.on_partition((4, 5))
    it.on_seconds(60)
    assert it.runs_without(4)
    assert it.runs_without(5)


def test_a_restart_of_a_daemon_does_not_end_the_round():
    it = Scene(4, refused=(1, 2))
    it.lose(4)
    it.on_seconds(9)
    it.cluster.kill_ocfs2(2)
    it.cluster.start_ocfs2(2)
    it.on_seconds(300)
    assert it.runs_without(4)


def test_the_previous_release_takes_a_fence_over():
    it = Scene(3, refused=(1,), outdated=(2,))
    it.lose(3)
    it.on_seconds(30)
    assert (it.callers(), it.runs_without(3)) == ([1, 1, 2], True)


@pytest.mark.long
@pytest.mark.parametrize("outdated", [(2,), (3,), (2, 3)])
def test_beside_the_previous_release_a_device_gets_no_more_calls(outdated):
    it = Scene(4, refused=(1, 2, 3), outdated=outdated)
    it.lose(4)
    it.on_seconds(HOUR)
    first_round = 2 * 3
    assert len(it.callers()) <= first_round + HOUR / 60 + 2
    assert it.callers().count(1) > 10
