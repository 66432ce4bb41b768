"""A member holds a join of GFS2 back while it recovers, and for 30 s after a replay."""

from errno import EAGAIN

import pytest

from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.status.reasons import group_wait
from tests.cluster.dlm.gfs2 import GFS2
from tests.cluster.dlm.replays import ReplayPort
from tests.simulation.replays import ReplayCheckedCluster


def cluster(*members, **attributes):
    sim = ReplayCheckedCluster(3)
    vars(sim).update({"crashed": False, **attributes})
    for number in sim.nodes:
        sim.power_on(number)
    sim.settle()
    assert all(mount(sim, number) for number in members)
    return sim


def mount(sim, number, seconds=1, fs="F"):
    sim.join(number, fs)
    sim.wait(seconds)
    return bool(sim.nodes[number].mounts.get(fs))


def refusal(sim, number):
    [refused] = DLM.refused_joins(sim.nodes[number].ocfs2)
    assert refused.errno == EAGAIN
    return refused.why


def test_after_a_replay_a_join_fails_at_once_with_the_time_and_waits_only_near_the_end():
    sim = cluster(1, crashed=True)
    started = sim.nodes[1].ocfs2.local(GFS2).started
    sim.wait(9.5)
    assert not mount(sim, 2)
    assert refusal(sim, 2).endswith("try again 20 s after this refusal")
    assert sim.nodes[1].ocfs2.local(GFS2).started == started
    sim.wait(13)
    assert not mount(sim, 2, 5)
    assert group_wait(sim.nodes[1].ocfs2, GFS2, sim.now).code == "replay_hold"
    sim.wait(1)
    assert sim.nodes[2].mounts.get("F")


def test_other_lockspaces_and_a_volume_without_a_replay_are_not_delayed():
    assert mount(cluster(1, 2), 3, 0.02)
    sim = cluster(1, crashed=True)
    assert all(mount(sim, number, 0.02, "G") for number in sim.nodes)


def test_a_first_mount_that_outlasts_the_grace_time_admits_nobody_and_costs_no_node():
    sim = cluster(crashed=True)
    sim.held |= {"n1 gfs2"}
    mount(sim, 1)
    for _ in range(5):
        assert not mount(sim, 2, 30)
        assert "n1 is recovering" in refusal(sim, 2)
    assert all(node.power and node.boots == 1 for node in sim.nodes.values())


@pytest.mark.parametrize(
    ("crashed", "keeps_log", "holds"),
    [(True, True, True), (True, False, True), (False, False, True), (False, True, False)],
)
def test_a_successor_holds_unless_the_log_shows_that_nothing_was_replayed(crashed, keeps_log, holds):
    sim = cluster(1, crashed=crashed, keeps_log=keeps_log)
    sim.kill_ocfs2(1)
    sim.start_ocfs2(1)
    assert mount(sim, 2) != holds
    sim.wait(30)
    assert mount(sim, 3)


def test_a_gap_in_the_log_holds_a_join_only_if_it_can_hide_a_replay():
    sim = cluster(1, 2)
    ReplayPort(sim.nodes[1], sim).overflow()
    assert mount(sim, 3)
    sim.overflows = True
    sim.withdrawing = frozenset({2})
    sim.umount(2, "F", silent=True)
    sim.wait(1)
    assert not mount(sim, 2)
    sim.wait(30)
    ReplayPort(sim.nodes[1], sim).overflow()
    assert mount(sim, 2)


def test_a_node_that_returns_is_held_although_its_last_join_was_not():
    sim = cluster(1, 2)
    sim.withdrawing = frozenset({2})
    sim.umount(2, "F", silent=True)
    sim.wait(1)
    assert not mount(sim, 2)


@pytest.mark.parametrize("fails", [False, True])
def test_neither_a_withdraw_nor_a_failure_waits_for_a_held_join(fails):
    sim = cluster(1)
    sim.held |= {"n1 gfs2"}
    assert mount(sim, 2)
    assert not mount(sim, 3)
    sim.withdrawing = frozenset({2})
    if fails:
        sim.power_off(2)
        sim.power_on(2)
    else:
        sim.umount(2, "F", silent=True)
    sim.wait(1)
    assert sim.nodes[1].kernel.runs(GFS2)
    assert sim.nodes[1].kernel.members(GFS2) == {1}
