"""The second fence of a node whose key has come back. The simulated cluster raises if a healthy node loses its key."""

from types import SimpleNamespace

import pytest

from libo2cb.fence.proof import Proof
from ocfs2_controld.plugins.reservations.returned import ReturnedKeys
from tests.cluster.healthy_nodes import HealthyNodes
from tests.cluster.hosts import Method
from tests.cluster.simulated import OCFS2
from tests.cluster.unreliable_array import UnreliableArray
from tests.simulation.administration import Administration
from tests.simulation.scheduler import begin
from tests.support import reservation_states


class Array(UnreliableArray, HealthyNodes):
    pass


@pytest.fixture
def fenced():
    """n3 is cut off, and has been fenced and recovered. It has not read the disk since. Only n2 and n3 had mounted."""
    log = []
    cluster = Array(3, Method.SCSI, 0, narrate=log.append, two_node=False)
    it = Administration(cluster, log.append)
    begin(cluster)
    for n in (2, 3):
        it.on_mount(n, "F", hold=False)
        it.on_seconds(1)
    cluster.held.add("n3 poll")
    it.on_partition((3,))
    it.on_seconds(2)
    assert keys(it) == {1, 2}
    log.clear()
    it.fences = lambda: [line for line in log if "ocfs2: fence " in line]
    return it


def keys(it):
    return it.cluster.san.disks[0].keys


def reboot_n3(it):
    it.cluster.held.discard("n3 poll")
    it.cluster.power_off(3)
    it.on_heal()
    it.on_boot(3)


def test_the_key_is_removed_each_time_and_by_one_node(fenced):
    for count in (1, 2):
        fenced.cluster.put_key_back(3)
        fenced.on_seconds(1)
        assert (keys(fenced), len(fenced.fences())) == ({1, 2}, count)


def test_nothing_is_removed_without_quorum(fenced):
    fenced.on_restart_corosync(2, 10)
    fenced.on_seconds(1)
    fenced.cluster.put_key_back(3)
    fenced.on_seconds(5)
    assert (keys(fenced), fenced.fences()) == ({1, 2, 3}, [])
    fenced.on_seconds(60)
    assert keys(fenced) == {1, 2}


def test_a_new_boot_keeps_its_key_when_it_leaves(fenced):
    reboot_n3(fenced)
    fenced.on_seconds(5)
    fenced.on_shut_down(3)
    fenced.on_seconds(100)
    assert (keys(fenced), fenced.fences()) == ({1, 2, 3}, [])


@pytest.mark.parametrize("hang_lasts", [1, 10])
def test_a_node_whose_corosync_hangs_leaves_the_key_of_a_boot_that_it_has_not_met(fenced, hang_lasts):
    """When it resumes, corosync delivers the waiting message in the old ring."""
    fenced.on_suspend(1)
    fenced.cluster.engine.cut([[1], [2, 3]])
    fenced.cluster.held.discard("n3 poll")
    fenced.cluster.power_off(3)
    fenced.on_boot(3)
    fenced.on_seconds(hang_lasts)
    assert fenced.cluster.nodes[1].ocfs2.fencing.refence is not None
    fenced.on_resume(1, singleton=True)
    fenced.cluster.do(("deliver", "1", OCFS2, "channel"))
    fenced.on_seconds(1)
    assert (3 in keys(fenced), [line for line in fenced.fences() if line.startswith("n1")]) == (True, [])


def test_a_key_that_a_power_device_leaves_is_no_reason_for_another_fence(fenced):
    cluster = fenced.cluster
    cluster.put_key_back(3)
    cluster.held.add("n1 agent")
    fenced.on_seconds(1)
    cluster.held.discard("n1 agent")
    cluster.end_call(0, Proof.OFF, "off")
    fenced.on_seconds(30)
    assert (keys(fenced), len(fenced.fences())) == ({1, 2, 3}, 1)


def test_a_new_daemon_looks_for_the_keys_in_its_record_once_it_has_quorum():
    logged, view, disks = [], reservation_states.cluster, reservation_states.disks({1, 2, 3})
    state = SimpleNamespace(engine=SimpleNamespace(members={1, 2}), fencing=SimpleNamespace(locked_out=frozenset()))
    it = ReturnedKeys(SimpleNamespace(logger=SimpleNamespace(write=logged.append)))
    it.inherited = frozenset({2, 3})
    assert not it.find(it.watched(state), disks, view(n3={"member": False}, quorate=False))
    assert it.find(it.watched(state), disks, view(n3={"member": False})) == {3}
    assert (it.names, len(logged), it.watched(state)) == ({"n3"}, 1, frozenset())
