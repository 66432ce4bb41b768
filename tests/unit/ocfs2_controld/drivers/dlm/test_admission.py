"""Which joins wait outside the kernel, and which are refused inside it."""

from errno import EAGAIN, EBUSY, EHOSTUNREACH, ENOTCONN, ETIMEDOUT

import pytest

from ocfs2_controld.core.events import Acknowledged, JoinBlock, PortTested, PortTestsOffered
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.status.waits import waits
from tests.cluster.dlm.judged import DlmJudged


def cluster(*on, **options):
    world = DlmJudged(3, **options)
    for number in on:
        world.power_on(number)
    world.settle()
    return world


def client(world, number):
    connection = world.client(number, "F")
    found = world.nodes[number].clients[connection]
    world.settle()
    return found


def refused(world, number):
    world.join(number, "F")
    world.settle()
    return [x.errno for x in DLM.refused_joins(world.nodes[number].ocfs2)]


def test_without_quorum_a_join_is_refused_at_once_and_a_mount_waits_outside():
    world = cluster(1)
    assert refused(world, 1) == [ENOTCONN]
    mounter = client(world, 1)
    world.wait(299)
    assert not world.nodes[1].kernel.programs
    assert [wait.why for wait in waits(world.nodes[1].ocfs2, world.now)] == ["quorum (1/3 nodes present)"]
    world.wait(2)
    assert mounter.answered == [ETIMEDOUT]


def test_admission_has_a_node_fenced_that_was_never_seen():
    world = cluster(1, 2, fencing=FencingKind.MANUAL)
    mounter = client(world, 1)
    world.ocfs2(2, Acknowledged(1, 0))
    world.settle()
    assert mounter.answered == []
    world.ocfs2(2, Acknowledged(3, 0))
    world.settle()
    assert world.nodes[1].mounts["F"]


def test_a_join_does_not_wait_for_an_operator():
    world = cluster(1, 2, 3, fencing=FencingKind.MANUAL)
    client(world, 3)
    world.power_off(3)
    world.settle()
    assert refused(world, 1) == [EAGAIN]


def test_another_lock_manager_blocks_joins_until_it_is_gone():
    world = cluster(1, 2, 3)
    world.ocfs2(1, JoinBlock("it is being looked for"))
    mounter = client(world, 1)
    assert (refused(world, 1), mounter.answered) == ([], [])
    world.ocfs2(1, JoinBlock("it runs on n2", confirmed=True))
    world.settle()
    assert (refused(world, 1), mounter.answered) == ([EBUSY], [EBUSY])
    world.ocfs2(1, JoinBlock(""))
    assert refused(world, 1) == []
    assert world.nodes[1].mounts["F"]


def test_a_node_that_runs_dlm_controld_is_not_fenced_for_being_unseen():
    world = cluster(1, 2)
    world.ocfs2(1, JoinBlock("it runs on n3", confirmed=True))
    client(world, 2)  # which has not seen that yet
    world.wait(100)
    assert world.nodes[1].ocfs2.table.unseen
    world.ocfs2(1, JoinBlock(""))
    world.wait(100)
    assert not world.nodes[1].ocfs2.table.unseen


def test_a_join_waits_for_the_port_test_and_fails_with_its_reason():
    world = cluster(1, 2, 3)
    world.ocfs2(1, PortTestsOffered(offered=True))
    node = world.nodes[1]
    assert refused(world, 1) == []
    world.ocfs2(1, PortTested("other", "blocked", "open it"))
    assert DLM.untested_join(node.ocfs2) is not None
    world.ocfs2(1, PortTested(DLM.untested_join(node.ocfs2)[0], "blocked", "open it"))
    world.settle()
    assert [(x.errno, x.why, x.do) for x in DLM.refused_joins(node.ocfs2)] == [(EHOSTUNREACH, "blocked", "open it")]


@pytest.mark.parametrize("plugin_fails", [False, True])
def test_a_join_goes_ahead_after_the_port_test_or_without_the_plugin(plugin_fails):
    world = cluster(1, 2, 3)
    world.ocfs2(1, PortTestsOffered(offered=True))
    assert refused(world, 1) == []
    fs, _ = DLM.untested_join(world.nodes[1].ocfs2)
    assert not world.nodes[1].ocfs2.local(fs).running
    world.ocfs2(1, PortTestsOffered(offered=False) if plugin_fails else PortTested(fs))
    world.settle()
    assert world.nodes[1].ocfs2.local(fs).running
