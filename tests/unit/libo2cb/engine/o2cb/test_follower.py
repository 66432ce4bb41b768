"""Joining, leaving and trouble with the control volume, on the model of tests/o2hb."""

import errno
from unittest import mock

import pytest

from libo2cb.engine.o2cb import log
from libo2cb.engine.o2cb.roster import is_disarmed
from libo2cb.engine.port import ChannelDown, ChannelMembers, Configured, EngineDown, EngineUp, Members, Reason
from protocol.frozen import replace
from tests.o2hb.cluster import HeartbeatCluster, Process
from tests.o2hb.kernel import DEAD


@pytest.fixture
def cluster():
    made = HeartbeatCluster.running(2)
    for process in made.processes():
        process.events.clear()
    return made


def events_of(cluster, node, kind):
    return [event for event in cluster.nodes[node].process.events if isinstance(event, kind)]


def test_a_dead_node_is_removed_after_the_dead_time_and_disarmed_after_two(cluster):
    cluster.power_off(2)
    cluster.wait(DEAD + 3)
    assert [(event.left, event.quorate) for event in events_of(cluster, 1, Members)] == [((2,), True)]
    cluster.wait(DEAD - 6)
    assert not is_disarmed(cluster.roster, 2)
    cluster.wait(4)
    assert is_disarmed(cluster.roster, 2)


def test_a_node_that_reboots_within_the_dead_time_is_removed_although_its_daemons_stay_away(cluster):
    cluster.power_off(2)
    cluster.boot(2)
    for _ in range(8):
        cluster.region.tick()  # the moment in which it is not in the live map is missed
    cluster.wait(3 * DEAD)
    assert 2 in cluster.region.beating[1].live
    assert cluster.roster.members == (1,)
    assert not is_disarmed(cluster.roster, 2)


@pytest.mark.parametrize("lockspace", [False, True])
def test_a_node_leaves_with_its_daemon_only_if_it_has_no_lockspace(cluster, lockspace):
    node = cluster.nodes[2]
    node.lockspace, node.process.keeper.closing = lockspace, True
    cluster.wait(1)
    assert node.process.keeper.ended
    assert (node.pinned, not is_disarmed(cluster.roster, 2), 2 in cluster.roster.members) == (lockspace,) * 3
    assert [why for event in events_of(cluster, 1, ChannelMembers) for _, why in event.left] == [Reason.PROCDOWN][
        lockspace:
    ]


def test_a_node_that_is_removed_again_and_again_pauses_longer_each_time(cluster):
    cluster.blind[1] = {2}
    cluster.wait(300)
    assert len([event for event in events_of(cluster, 1, Members) if event.joined]) in range(5, 9)
    assert "joins again after 120 s" in events_of(cluster, 2, EngineDown)[-1].reason
    cluster.blind.clear()
    cluster.wait(121)
    assert cluster.roster.members == (1, 2)


def test_a_busy_channel_does_not_hold_up_another(cluster):
    process = cluster.nodes[1].process
    other = process._subscribe("other", 999)
    cluster.wait(1)
    process.channel.outbox.extend([bytes(500)] * 1000)
    other.outbox.append(b"urgent")
    with mock.patch.object(log, "MAX_INLINE_BYTES", 1 << 20):  # the model has no files
        process.step()
        process.step()
    assert process.channel.outbox
    assert not other.outbox


def test_a_full_volume_keeps_the_engine_down_until_there_is_room(cluster, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(Process, "link", full)
        cluster.send(1)
        cluster.wait(10)
    assert {type(event) for event in cluster.nodes[1].process.events} == {EngineDown, ChannelDown}
    assert all("the control volume is full" in event.reason for event in cluster.nodes[1].process.events)
    cluster.wait(2)
    assert [event.members for event in events_of(cluster, 1, Members)] == [(1, 2)]
    assert cluster.nodes[1].process.channel.up


def test_a_damaged_record_changes_no_membership_and_a_new_log_needs_new_daemons(cluster):
    entries, process = cluster.volume.entries, cluster.nodes[1].process
    entries[str(max(map(int, entries)) + 1)] = "garbage"
    for _ in range(3):
        process.step()
    assert all("is damaged" in event.reason for event in process.events)
    entries.clear()
    for _ in range(3):
        process.step()
    assert "was replaced" in process.events[-1].reason
    assert not events_of(cluster, 1, Members)
    cluster.nodes[1].lockspace = cluster.nodes[2].lockspace = cluster.mounts = False
    cluster.start(1)
    cluster.wait(2)
    assert cluster.roster.members == (1,)
    assert not is_disarmed(cluster.roster, 2), "rule 8"


def test_a_bad_setup_keeps_a_node_out_but_only_warns_a_member(cluster, monkeypatch):
    good = Process.setup
    monkeypatch.setattr(Process, "setup", lambda self: replace(good(self), ports=frozenset({21064})))
    cluster.power_off(2)
    cluster.boot(2)
    cluster.wait(8)
    cluster.start(2)
    cluster.wait(4)
    assert cluster.roster.members == (1,)
    assert "port 21064 belongs to O2CB" in events_of(cluster, 2, EngineDown)[-1].reason
    assert "port 21064 belongs to O2CB" in events_of(cluster, 1, Configured)[-1].notes[0]
    cluster.start(1)
    cluster.wait(2)
    assert "port 21064 belongs to O2CB" in events_of(cluster, 1, EngineUp)[-1].notes[0]
