"""A join waits while a member's kernel is still removing the joiner."""

import pytest

from ocfs2_controld.core.events import KernelRemoving
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.simulated import uuid

F = uuid("F")


def n3_joins_while_n1_removes(fs, node):
    sim = DlmCheckedCluster(3)
    for number in (1, 2, 3):
        sim.power_on(number)
    sim.settle()
    for number in (1, 2):
        sim.join(number, "F")
        sim.wait(1)
    sim.ocfs2(1, KernelRemoving(frozenset({(fs, node)})))
    sim.join(3, "F")
    sim.wait(1)
    return sim


def running(sim):
    return [number for number, node in sim.nodes.items() if node.ocfs2.local(F).running]


def test_the_members_run_on_until_the_kernel_has_finished():
    sim = n3_joins_while_n1_removes(F, 3)
    assert running(sim) == [1, 2]
    sim.ocfs2(1, KernelRemoving(frozenset()))
    sim.wait(1)
    assert running(sim) == [1, 2, 3]


def test_the_wait_ends_before_the_join_would_fail():
    sim = n3_joins_while_n1_removes(F, 3)
    sim.wait(sim.nodes[1].ocfs2.settings.join_seconds / 2 - 2)
    assert running(sim) == [1, 2]
    sim.wait(2)
    assert running(sim) == [1, 2, 3]


def test_a_leave_ends_the_wait():
    sim = n3_joins_while_n1_removes(F, 3)
    sim.umount(2, "F", silent=True)
    sim.wait(1)
    assert running(sim) == [1, 3]


@pytest.mark.parametrize(("fs", "node"), [(F, 4), (uuid("G"), 3)])
def test_other_removals_delay_nothing(fs, node):
    assert running(n3_joins_while_n1_removes(fs, node)) == [1, 2, 3]
