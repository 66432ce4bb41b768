"""Nodes that mount one volume at the same moment take turns. Each phase of a turn has `timeouts.join`, 10 s."""

import pytest

from tests.transcripts.cluster_commands import Interpreter


def three_join_and_two_are_slow(*lines):
    scenario = Interpreter()
    slow = ("kill n1 o2cb", "kill n2 o2cb")
    for line in ("set driver dlm", "running 4 F n4", *slow, "join n1 F", "join n2 F", "join n3 F", *lines):
        scenario.command(line)
    return scenario.cluster.nodes


def test_the_turns_of_the_others_do_not_count():
    nodes = three_join_and_two_are_slow("wait 8", "start n1 o2cb", "wait 8", "start n2 o2cb", "wait 1")
    assert all(node.mounts.get("F") for node in nodes.values())


def test_earlier_phases_of_a_join_do_not_count():
    scenario = Interpreter()
    slow_lock = ("kill n1 o2cb", "join n1 F", "wait 8")
    slow_stop = ("hold n2 ocfs2.channel", "start n1 o2cb", "wait 8", "release n2 ocfs2.channel", "wait 1")
    for line in ("set driver dlm", "running 2 F n2", *slow_lock, *slow_stop):
        scenario.command(line)
    assert scenario.cluster.nodes[1].mounts.get("F")


def test_a_turn_that_takes_too_long_fails():
    nodes = three_join_and_two_are_slow("wait 8", "start n1 o2cb", "wait 11")
    assert not nodes[2].mounts.get("F")
    assert not any(node.kernel.programs for node in nodes.values())


@pytest.mark.parametrize(("pause", "waits"), [(11, True), (21, False)])
def test_a_turn_that_is_read_late_adds_its_time_to_the_deadline(pause, waits):
    nodes = three_join_and_two_are_slow("pause n2 ocfs2", "start n1 o2cb", f"wait {pause}", "unpause n2 ocfs2")
    assert bool(nodes[2].kernel.programs) == waits
