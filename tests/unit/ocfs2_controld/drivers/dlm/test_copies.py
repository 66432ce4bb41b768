"""A node does not join a lockspace with another disk than its members have."""

from errno import ENOTUNIQ, ETIMEDOUT

import pytest

from ocfs2_controld.core.events import BackingsOffered
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.dlm.state import dlm_state
from tests.cluster.simulated import uuid
from tests.simulation.copies import CopiesCluster


def cluster(disks, *mounted, without_plugin=()):
    sim = CopiesCluster(3)
    sim.next_disks, sim.without_plugin = disks, frozenset(without_plugin)
    for number in sim.nodes:
        sim.power_on(number)
    sim.settle()
    for number in mounted:
        mount(sim, number)
    return sim


def mount(sim, *numbers):
    for number in numbers:
        sim.join(number, "F")
    sim.wait(1)


def mounted(sim):
    return [number for number, node in sim.nodes.items() if node.mounts.get("F")]


def refusals(sim, number):
    return DLM.refused_joins(sim.nodes[number].ocfs2)


def test_another_disk_is_refused_and_the_members_are_not_stopped():
    sim = cluster({3: [1, 0]}, 1, 2)
    started = sim.nodes[1].ocfs2.local(uuid("F")).started
    mount(sim, 3)
    [refusal] = refusals(sim, 3)
    assert (mounted(sim), refusal.errno) == ([1, 2], ENOTUNIQ)
    assert "n3 has it on /dev/sdb (naa.6001), and n1 on /dev/sda (naa.6000)" in refusal.why
    assert "copies.md" in refusal.do
    assert 'same_disks = [["naa.6000", "naa.6001"]]' in refusal.do
    assert sim.nodes[1].ocfs2.local(uuid("F")).started == started
    mount(sim, 3)
    assert mounted(sim) == [1, 2, 3]
    assert not any(dlm_state(node.ocfs2).readings for node in sim.nodes.values())


def test_of_two_disks_that_are_mounted_at_the_same_moment_one_is_refused():
    sim = cluster({2: [1]})
    mount(sim, 1, 2)
    assert (len(mounted(sim)), sim.copies_refused) == (1, 1)


def test_a_member_whose_daemon_restarts_is_waited_for():
    sim = cluster({2: [1]}, 1)
    sim.kill_ocfs2(1)
    mount(sim, 2)
    sim.start_ocfs2(1)
    sim.wait(1)
    assert (mounted(sim), sim.copies_refused) == ([1], 1)


@pytest.mark.parametrize("without_plugin", [1, 2])
def test_nothing_is_proved_beside_a_daemon_without_the_plugin(without_plugin):
    assert mounted(cluster({2: [1]}, 1, 2, without_plugin=[without_plugin])) == [1, 2]


def test_a_member_without_the_plugin_hides_no_other():
    assert mounted(cluster({3: [1]}, 1, 2, 3, without_plugin=[1])) == [1, 2]


def test_a_member_that_cannot_read_lets_the_join_time_out_until_its_plugin_has_failed():
    sim = cluster({}, 1)
    sim.held |= {"n1 disks"}
    mount(sim, 2)
    sim.wait(20)
    assert [each.errno for each in refusals(sim, 2)] == [ETIMEDOUT]
    mount(sim, 2)
    sim.ocfs2(1, BackingsOffered(offered=False))
    sim.wait(1)
    assert mounted(sim) == [1, 2]


def test_a_mount_does_not_inherit_the_comparison_of_one_that_has_timed_out():
    sim = cluster({2: [0, 1]}, 1)
    sim.join(2, "F")
    while sim.nodes[2].ocfs2.group(uuid("F")).phase != "stop":
        sim.do(sim.choices()[0])
    sim.held |= {"n1 ocfs2_controld"}
    sim.kill_ocfs2(3)  # during the state exchange n2 cannot withdraw its join
    sim.wait(11)
    assert [each.errno for each in refusals(sim, 2)] == [ETIMEDOUT]
    mount(sim, 2)
    sim.held -= {"n1 ocfs2_controld"}
    sim.wait(6)
    assert (mounted(sim), sim.copies_refused) == ([1], 1)
