"""A node that was fenced unseen returns with a mount, and its table looks newer than that of its fencer.

Or it was only slow to boot, and gets its power back.
"""

import pytest

from ocfs2_controld.core.actions import RunFence
from ocfs2_controld.core.cluster import Fence, FencePhase
from ocfs2_controld.core.filesystem import Local
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.votes import may_be_booting
from ocfs2_controld.fence.self_check import ASK_FIRST_SECONDS
from protocol.frozen import FrozenMap, replace
from protocol.identity import UNKNOWN_BOOT, Life
from tests.cluster.dlm.simulated import DlmSimulatedCluster
from tests.cluster.healthy_nodes import HealthyNodes
from tests.cluster.hosts import Method
from tests.cluster.invariants import InvariantViolation
from tests.cluster.simulated import CLUSTER, OCFS2, uuid
from tests.cluster.votequorum import QuorumDevice, TwoNodesWithoutWaiting
from tests.simulation.administration import Administration
from tests.simulation.scheduler import begin


class BetweenTwoPolls(HealthyNodes):
    """Once n2 is cut off, it reads the disks only when the controller asks."""

    polls = True

    def _has_news(self, number):
        return (self.polls or number != 2) and super()._has_news(number)


def both_have_mounted(method, departure, quorum):
    """n2 runs alone and is cut off. n1 boots, gets quorum, fences n2 and mounts."""
    cluster = BetweenTwoPolls(2, method, 0, two_node=quorum is not QuorumDevice)
    cluster.engine = quorum(cluster.configuration, name=CLUSTER, two_node=quorum is not QuorumDevice)
    it = Administration(cluster, cluster.narrate)
    begin(cluster)
    it.apply(*departure)
    it.on_seconds(100)
    it.on_mount(2, "F", hold=False)
    it.on_seconds(100)
    cluster.polls = False
    it.on_partition((2,))
    it.on_boot(1)
    it.on_mount(1, "F", hold=False)
    it.on_seconds(100)
    assert all(node.mounts["F"] for node in cluster.nodes.values())
    return it


@pytest.mark.parametrize("departure", [("power loss", 1, False), ("shut down", 1)], ids=["failed", "shut down"])
@pytest.mark.parametrize(
    ("method", "quorum"),
    [(Method.PORT, QuorumDevice), (Method.SCSI, QuorumDevice), (Method.PORT, TwoNodesWithoutWaiting)],
)
def test_only_the_fenced_node_resets(method, departure, quorum):
    it = both_have_mounted(method, departure, quorum)
    survivor, fenced = it.cluster.life(1), it.cluster.life(2)
    it.on_heal()
    it.on_seconds(100)
    assert it.cluster.nodes[1].kernel.runs(uuid("F"))
    assert it.cluster.life(1) == survivor
    assert not it.cluster.nodes[2].power or it.cluster.life(2) != fenced


@pytest.mark.parametrize("restarted", [(1,), (2,), (1, 2)], ids=str)
@pytest.mark.parametrize("departure", [("power loss", 1, False), ("shut down", 1)], ids=["failed", "shut down"])
@pytest.mark.parametrize(
    ("method", "quorum"),
    [(Method.PORT, QuorumDevice), (Method.SCSI, QuorumDevice), (Method.PORT, TwoNodesWithoutWaiting)],
)
def test_only_the_fenced_node_resets_if_daemons_are_down_as_the_network_heals(method, departure, quorum, restarted):
    """A daemon without a table does not ask its devices before its Statement, and its START may look like the later."""
    it = both_have_mounted(method, departure, quorum)
    survivor, fenced = it.cluster.life(1), it.cluster.life(2)
    for number in restarted:
        it.cluster.kill_ocfs2(number)
    it.on_heal()
    for number in restarted:
        it.cluster.start_ocfs2(number)
    it.on_seconds(100)
    assert it.cluster.nodes[1].kernel.runs(uuid("F"))
    assert it.cluster.life(1) == survivor
    assert not it.cluster.nodes[2].power or it.cluster.life(2) != fenced


def test_silent_devices_delay_the_state_exchange_only_for_a_moment():
    it = both_have_mounted(Method.PORT, ("shut down", 1), QuorumDevice)
    it.cluster.held.add("n2 ask")
    it.cluster.harm(1, "n2 cannot find out that it is fenced")
    it.on_heal()
    it.on_seconds(ASK_FIRST_SECONDS - 1)
    assert not it.cluster.nodes[2].ocfs2.channel.statement_sent
    it.on_seconds(2)
    assert [node.power for node in it.cluster.nodes.values()].count(True) == 1


MEET, RESTART = ("partition", (3,)), ("replace", 2, (OCFS2,), 9.0)


def n2_has_fenced_n1_unseen(method):
    """n1 mounts while n3 is cut off, and is then cut off itself. n2 reboots beside n3, fences n1 and mounts."""
    cluster = HealthyNodes(3, method, 0)
    it = Administration(cluster, cluster.narrate)
    begin(cluster)
    it.on_partition((3,))
    it.on_mount(1, "F", hold=False)
    it.on_seconds(2)
    it.on_power_loss(2, connecting=False)
    it.on_partition((1,))
    it.on_boot(2)
    it.on_mount(2, "F", hold=False)
    it.on_seconds(100)
    assert cluster.nodes[2].mounts["F"]
    return it


@pytest.mark.parametrize("events", [(MEET, RESTART), (RESTART, MEET)], ids=["before the exit", "after the exit"])
@pytest.mark.parametrize(
    ("method", "hands_over", "resets"),
    [
        (Method.PORT, True, 1),
        (Method.SCSI, True, 1),
        (Method.SCRIPT, True, 1),
        (Method.PORT, False, 1),
        (Method.SCRIPT, False, 2),
    ],
)
def test_a_new_daemon_loses_to_the_fenced_node_only_with_a_script_and_no_handover(method, hands_over, resets, events):
    """The script leaves its target running. That n2 then resets is reason 6 in docs/internals/invariants.md."""
    it = n2_has_fenced_n1_unseen(method)
    it.cluster.hands_over = hands_over
    for event in events:
        it.apply(*event)
    it.on_seconds(100)
    assert [n for n, node in it.cluster.nodes.items() if not node.power] == [resets]


@pytest.mark.parametrize("seconds", [1, 10], ids=["daemon down", "daemon back"])
def test_the_checker_excuses_no_loss_beside_a_current_table(seconds):
    it = n2_has_fenced_n1_unseen(Method.SCRIPT)
    it.apply(*RESTART)
    it.on_seconds(seconds)
    with pytest.raises(InvariantViolation, match="invariant 8"):
        it.cluster._check_loss(it.cluster.nodes[3], str(it.cluster.life(2)))


THIRD = Life(3, UNKNOWN_BOOT)


def started(size, numbers, **options):
    cluster = DlmSimulatedCluster(size, fencing=FencingKind.MANUAL, **options)
    for number in numbers:
        cluster.power_on(number)
    cluster.settle()
    return cluster


def test_only_a_node_that_nobody_has_seen_may_be_booting():
    cluster = started(3, (1, 2))
    assert may_be_booting(cluster.nodes[1].ocfs2, THIRD)
    cluster.power_on(3)
    cluster.settle()
    cluster.power_off(3)
    cluster.settle()
    assert not may_be_booting(cluster.nodes[1].ocfs2, THIRD)


def test_the_fence_of_such_a_node_says_so(monkeypatch):
    actions, act = [], DlmSimulatedCluster._ocfs2_act
    monkeypatch.setattr(DlmSimulatedCluster, "_ocfs2_act", lambda it, n: (actions.append(n.ocfs2_todo[0]), act(it, n)))
    cluster = DlmSimulatedCluster(3, fencing=FencingKind.AUTOMATIC)
    for number in (1, 2):
        cluster.power_on(number)
    cluster.settle()
    cluster.client(1, "F")
    cluster.wait(120)
    assert [(it.life, it.target_may_be_booting) for it in actions if isinstance(it, RunFence)] == [(THIRD, True)]


@pytest.mark.parametrize("why_not", ["fence now", "the kernel links it", "its corosync runs", "lowered votes"])
def test_an_unseen_node_stays_off(why_not):
    state = started(3, (1, 2)).nodes[1].ocfs2
    if why_not == "fence now":
        state.fences = FrozenMap({THIRD: Fence(FencePhase.RUNNING, requested=True)})
    elif why_not == "the kernel links it":
        state.locals = FrozenMap({"F": Local(region=True, links=FrozenMap({3: None}))})
    else:
        state.engine = replace(state.engine, members=frozenset({1} if why_not == "lowered votes" else {1, 2, 3}))
    assert not may_be_booting(state, THIRD)


def test_one_of_two_nodes_stays_off():
    assert not may_be_booting(started(2, (1,), two_node=True).nodes[1].ocfs2, Life(2, UNKNOWN_BOOT))
