"""A join waits while a member's kernel is still removing a node, and is then refused."""

from errno import EAGAIN

import pytest

from ocfs2_controld.drivers.dlm.state import dlm_state
from ocfs2_controld.status.reasons import group_wait
from tests.cluster.dlm.removals import RemovalCluster
from tests.cluster.simulated import uuid

F = uuid("F")
HOUR = 3600.0


def after_a_failure(size=3, *, step=HOUR, members=None, **options):
    """The highest member of F has failed and is fenced. n1's kernel needs this long for the last step."""
    sim = RemovalCluster(size, **options)
    sim.step_seconds = lambda number: step if number == 1 else 0.0
    for number in sim.nodes:
        sim.power_on(number)
    sim.settle()
    members = members or size
    for number in range(1, members + 1):
        sim.join(number, "F")
        sim.wait(1)
    sim.power_off(members)
    sim.wait(1)
    return sim


def mount(sim, number, fs="F"):
    if not sim.nodes[number].power:
        sim.power_on(number)
        sim.settle()
    sim.join(number, fs)
    sim.wait(0.5)


def running(sim, fs=F):
    return [number for number, node in sim.nodes.items() if node.kernel.runs(fs)]


def refusals(sim, number):
    return dlm_state(sim.nodes[number].ocfs2).refused_joins


def replace_daemon(sim, number):
    sim.kill_ocfs2(number)
    sim.settle()
    sim.start_ocfs2(number)
    sim.wait(1)


@pytest.mark.parametrize("joiner", [3, 4], ids=["the node that failed", "another node"])
def test_a_mount_waits_briefly_and_is_refused_while_the_volume_runs(joiner):
    sim = after_a_failure(4, members=3)
    mount(sim, joiner)
    assert group_wait(sim.nodes[1].ocfs2, F, sim.now).why == "the end of lock recovery on n1"
    sim.wait(7)
    assert not refusals(sim, joiner)
    sim.wait(1)
    (refusal,) = refusals(sim, joiner)
    assert refusal.errno == EAGAIN
    assert refusal.why.startswith("n1 is still recovering the locks of a node that has left")
    assert running(sim) == [1, 2]


def test_a_mount_goes_ahead_as_soon_as_the_kernel_has_finished():
    sim = after_a_failure(step=4.0)
    mount(sim, 3)
    sim.wait(sim.step_ends[1, F] - sim.now - 0.1)
    assert running(sim) == [1, 2]
    sim.wait(0.15)
    assert sim.nodes[3].mounts["F"]


def test_the_next_attempt_waits_as_long_as_the_first():
    sim = after_a_failure(step=25.0)
    mount(sim, 3)
    sim.wait(19)
    assert refusals(sim, 3)
    mount(sim, 3)
    sim.wait(6)
    assert sim.nodes[3].mounts["F"]


def test_another_volume_is_mounted_meanwhile():
    sim = after_a_failure()
    mount(sim, 1, "G")
    mount(sim, 3, "G")
    assert running(sim, uuid("G")) == [1, 3]


@pytest.mark.parametrize("size", [2, 3])
def test_the_hold_outlasts_the_daemon_and_its_successor_stops_nothing(size):
    sim = after_a_failure(size, two_node=size == 2)
    replace_daemon(sim, 1)
    assert sim.nodes[1].ocfs2.local(F).running
    mount(sim, size)
    sim.wait(10)
    assert refusals(sim, size)
    assert running(sim) == list(range(1, size))


def test_a_member_that_is_not_alone_stops_and_starts_with_the_others():
    sim = after_a_failure(step=10.0)
    for number in (1, 2):
        sim.kill_ocfs2(number)
    for number in (1, 2):
        sim.start_ocfs2(number)
    sim.wait(20)
    assert sim.blocked == {sim.life(1)}
    assert running(sim) == [1, 2]


def test_a_leave_does_not_wait_for_the_refusal():
    sim = after_a_failure(4)
    mount(sim, 4)
    sim.troubles += 1
    sim.umount(2, "F", silent=True)
    sim.wait(0.1)
    assert not sim.nodes[2].kernel.dlm.spaces
    assert sim.blocked == {sim.life(1)}


def test_a_second_failure_is_fenced_and_the_volume_recovers():
    sim = after_a_failure(5)
    mount(sim, 5)
    sim.step_seconds = lambda _number: 0.0
    fenced = []
    sim.narrate = lambda line: fenced.extend(line.split("ocfs2: fence ")[1:])
    sim.power_off(2)
    sim.wait(120)
    assert set(fenced) == {"n1", "n2"}
    assert {3, 4} <= set(running(sim))
