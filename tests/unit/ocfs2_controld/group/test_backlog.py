"""A daemon expels or evicts only a node that could have answered, and first reads what has arrived."""

import pytest

from tests.transcripts.cluster_commands import Interpreter

STATEMENT = "kill n3 ocfs2; pause n2 ocfs2; start n3 ocfs2"
STOP = "hold n2 ocfs2.channel; umount n3 F"
ANSWERS = "unpause n2 ocfs2; release n2 ocfs2.channel"
WAKES = "hold n1 ocfs2.channel; hold n1 ocfs2.membership; unpause n1 ocfs2; wait 0"
READS = "release n1 ocfs2.channel; release n1 ocfs2.membership"


def play(*parts, nodes=3):
    return Interpreter().play(f"set driver dlm; running {nodes} F n1 n2 n3", *parts).cluster


def expulsions(cluster):
    return [line for line in cluster.lines if "expel" in line.lower()]


@pytest.mark.parametrize("question", [STATEMENT, STOP], ids=["Statement", "STOP"])
def test_an_answer_that_lies_unread_is_not_overdue(question):
    cluster = play(question, "wait 1; pause n1 ocfs2", ANSWERS, "wait 29.5", WAKES, READS, "wait 60")
    assert expulsions(cluster) == []
    assert all(node.power for node in cluster.nodes.values())


@pytest.mark.parametrize("question", [STATEMENT, STOP], ids=["Statement", "STOP"])
def test_a_member_that_has_not_answered_is_expelled_without_further_delay(question):
    assert expulsions(play(question, "wait 29.9")) == []
    assert expulsions(play(question, "wait 30.1"))


def test_a_node_that_has_rebooted_meanwhile_is_not_evicted():
    expelled = play(STOP, "wait 30.5")
    assert 2 in expelled.nodes[1].ocfs2.evictions
    cluster = play(STOP, "wait 30.5; pause n1 ocfs2; fail n2; release n2 ocfs2.channel; boot n2; wait 5", WAKES, READS)
    assert cluster.engine.engines[1].members == (1, 2, 3)


def test_a_marker_that_is_read_late_is_sent_again():
    marker_is_back = "wait 30.5; hold n1 ocfs2.channel; wait 2; pause n1 ocfs2"
    reboots = "fail n2; release n2 ocfs2.channel; boot n2; wait 10"
    cluster = play(STOP, marker_is_back, reboots, WAKES, READS)
    assert cluster.engine.engines[1].members == (1, 2, 3)


@pytest.mark.parametrize("exchanges", [1, 3])
def test_the_time_of_a_state_exchange_does_not_count_against_a_member(exchanges):
    """n2 owes its START for 10 s, and then nobody may answer for 24 s, because n4's daemon sends no Statement."""
    owes = "fail n3; refuse n2 UNLINK n3; fenced n3; wait 10; pause n4 ocfs2"
    held_up = [f"kill n5 ocfs2; start n5 ocfs2; wait {24 / exchanges}"] * exchanges
    story = (owes, *held_up, "unpause n4 ocfs2")
    assert expulsions(play(*story, "wait 19.9", nodes=5)) == []
    assert "n2 is expelled" in expulsions(play(*story, "wait 20.1", nodes=5))[0]
