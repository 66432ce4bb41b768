"""A daemon in a crash loop uses up its grace time; one that is restarted again and again does not."""

import pytest

from tests.cluster.simulated import uuid
from tests.transcripts.cluster_commands import Interpreter

BEFORE_ITS_STATEMENT = "hold n2 ocfs2.membership; start n2 ocfs2; kill n2 ocfs2; release n2 ocfs2.membership"
BEFORE_ITS_START = "hold n2 ocfs2 reads; start n2 ocfs2; kill n2 ocfs2; release n2 ocfs2 reads"


def play(lines, cluster="running 3 F n1 n2 n3"):
    return Interpreter().play(f"set driver dlm; set grace 30; {cluster}; {lines}").cluster


def lost(cluster):
    return {life.node for life in cluster.nodes[1].ocfs2.group(uuid("F")).lost}


@pytest.mark.parametrize("crash", [BEFORE_ITS_STATEMENT, BEFORE_ITS_START], ids=["statement", "start"])
@pytest.mark.parametrize(("seconds", "is_lost"), [(29, False), (31, True)])
def test_the_grace_time_counts_from_the_first_crash(crash, seconds, is_lost):
    cluster = play("kill n2 ocfs2; fail n3; fenced n3" + f"; wait 4; {crash}" * 7 + f"; wait {seconds - 28}")
    assert (2 in lost(cluster)) == is_lost


@pytest.mark.parametrize("before", ["wait 1", "fail n3"], ids=["at rest", "while a fence is pending"])
def test_restarts_in_a_row_cost_no_node(before):
    assert 2 not in lost(play(before + "; kill n2 ocfs2; wait 4; start n2 ocfs2" * 10))


@pytest.mark.parametrize(("seconds", "is_lost"), [(29, False), (31, True)])
def test_the_time_for_which_a_restarted_daemon_has_waited_for_this_one_is_not_its_absence(seconds, is_lost):
    """n2's daemon gives up on n1's, and exits when that wakes. n1 reads of its whole run at once."""
    dies_in_its_start = "hold n2 ocfs2.channel; join n2 F; step n2 ocfs2.channel until n1 ocfs2: start F; kill n2 ocfs2"
    returns = "release n2 ocfs2.channel; pause n1 ocfs2; start n2 ocfs2; kill n2 ocfs2; start n2 ocfs2; wait 31"
    wakes = "hold n1 ocfs2.channel; unpause n1 ocfs2; step n1 ocfs2.channel 1; release n1 ocfs2.channel"
    cluster = play(f"{dies_in_its_start}; {returns}; {wakes}; wait {seconds}", "set two nodes; running 2 F n1")
    assert cluster.nodes[2].ocfs2 is None
    assert (2 in lost(cluster)) == is_lost


@pytest.mark.parametrize(("seconds", "is_lost"), [(29, False), (31, True)])
def test_a_new_boot_does_not_inherit_the_crash_of_an_earlier_one(seconds, is_lost):
    """n1's daemon starts while n2's is down, so it cannot compare n2's departure with a state exchange."""
    reboots = "kill n2 ocfs2; kill n1 ocfs2; start n1 ocfs2; fail n2; fenced n2; wait 100; boot n2"
    dies_in_its_start = "hold n2 ocfs2.channel; join n2 F; step n2 ocfs2.channel until n1 ocfs2: start F; kill n2 ocfs2"
    cluster = play(f"{reboots}; {dies_in_its_start}; wait {seconds}")
    assert (2 in lost(cluster)) == is_lost


@pytest.mark.parametrize("meanwhile", ["start n2 ocfs2", "fail n2; fenced n2; boot n2; join n2 F"])
@pytest.mark.parametrize("exits", ["kill n2 ocfs2; heal", "hold n2 ocfs2.channel; heal; kill n2 ocfs2"])
@pytest.mark.parametrize(("seconds", "is_lost"), [(29, False), (31, True)])
def test_the_time_for_which_this_node_was_cut_off_is_no_absence_of_a_daemon(meanwhile, exits, seconds, is_lost):
    """n1 has no mount. It misses that n2's daemon returns and exits again, and decides on its loss after the heal."""
    lines = f"kill n2 ocfs2; cut n1; {meanwhile}; wait 100; {exits}; wait {seconds}"
    assert (2 in lost(play(lines, "running 5 F n2 n3"))) == is_lost
