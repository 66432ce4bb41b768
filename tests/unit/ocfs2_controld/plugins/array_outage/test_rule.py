"""When a node without its array resets. tests/real/vm/scsi/test_outages.py has real outages."""

import math

import pytest

from ocfs2_controld.core.events import FencingReadiness, ResetDue
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.plugins.array_outage import rule
from ocfs2_controld.plugins.array_outage.rule import Disk, Look
from ocfs2_controld.plugins.mount_guard import notes
from protocol.frozen import replace
from tests.cluster.dlm.simulated import DlmSimulatedCluster

CACHED, FORGETFUL = Disk("sda", loses_cache=True), Disk("sda", forgets_keys=True)
LOOKS = {
    "w": Look(has_path=True, answered=True),  # works
    "s": Look(has_path=True),  # silent
    "a": Look(has_path=True, awaited=True),  # asked, and silent
    "-": Look(has_path=False),
    "r": Look(has_path=False, read=True),  # sysfs is out of date
    "p": Look(has_path=False, read_by_peer=True),
    "l": Look(has_path=False, login_waits=True),
}


def play(seconds, disk=CACHED, *, in_doubt=False, detection=10):
    """The clocks after a look for each letter, or after the look at which the reset is due, and that look's number."""
    clocks = {}
    for number, letter in enumerate(seconds):
        look = replace(LOOKS[letter], detection=detection)
        clocks = rule.advance(clocks, rule.risks([disk], in_doubt=in_doubt), {"sda": look}, 1.0)
        if rule.due(clocks):
            return clocks, number
    return clocks, None


@pytest.mark.parametrize("detection", [0, 5, 10, 20])
def test_the_time_that_the_transport_needs_to_notice_the_outage_counts(detection):
    assert play("w" + "a" * detection + "-" * 60, detection=detection)[1] == 25


def test_without_pings_the_whole_wait_for_an_answer_counts_but_no_idle_time():
    assert play("w" + "a" * 45 + "-", detection=math.inf)[1] == 46
    assert play("w" + "s" * 600 + "-" * 10, detection=math.inf)[1] is None


@pytest.mark.parametrize("disk", [CACHED, FORGETFUL])
def test_the_time_runs_from_the_last_acknowledgement_of_a_waiting_login(disk):
    assert play("w" + "l" * 100 + "-" * 60, disk, in_doubt=True)[1] == 125


def test_a_slow_array_resets_nobody_and_leaves_time_for_a_new_login():
    assert play("w" + "a" * 600)[1] is None
    assert play("w" + "a" * 600 + "-" * 60)[1] == 615


def test_a_path_that_returns_cancels_the_reset_even_in_the_last_second():
    assert play(("w" + "-" * 24) * 5)[1] is None
    clocks, reset = play("w" + "-" * 24 + "s")
    assert (rule.countdowns(clocks), reset) == ([], None)


@pytest.mark.parametrize("disk", [CACHED, FORGETFUL])
def test_a_read_that_succeeds_overrules_sysfs(disk):
    clocks, reset = play("w" + "r--" * 100, disk, in_doubt=True)
    assert (rule.countdowns(clocks), reset) == ([], None)
    assert play("w" + "r" * 100 + "-" * 60, disk, in_doubt=True)[1] == 125


@pytest.mark.parametrize("disk", [CACHED, FORGETFUL])
def test_a_gap_of_a_few_seconds_begins_no_countdown(disk):
    clocks, _ = play("w-----" * 20, disk, in_doubt=True)
    assert (rule.countdowns(clocks), rule.holds_fences(clocks)) == ([], False)
    assert rule.countdowns(play("w------", disk, in_doubt=True)[0])


def test_a_pause_of_this_machine_does_not_count():
    clocks, _ = play("w-")
    clocks = rule.advance(clocks, clocks, {"sda": LOOKS["-"]}, 600.0)
    assert [clock.remaining for clock in clocks.values()] == [21]


def test_a_daemon_that_starts_during_the_outage_allows_only_for_its_detection():
    assert play("-" * 60)[1] == 15


def test_the_time_counts_from_the_last_read_of_a_peer():
    clocks, reset = play("w" + "--p" * 100)
    assert (rule.countdowns(clocks), rule.holds_fences(clocks), reset) == ([], False, None)
    assert rule.holds_fences(play("w--p" + "-" * 7)[0])
    assert play("w--p" + "-" * 60)[1] == 28


def test_forgotten_keys_matter_only_in_doubt_and_whatever_a_peer_reads():
    assert play("w" + "-" * 600, FORGETFUL)[1] is None
    assert play("w" + "-" * 600, Disk("sda"), in_doubt=True)[1] is None
    clocks, reset = play("w" + "p" * 60, FORGETFUL, in_doubt=True)
    assert (reset, rule.holds_fences(clocks)) == (25, False)


def test_a_read_only_mount_resets_nobody():
    disk = Disk("sda", writable=False, loses_cache=True, forgets_keys=True)
    assert play("w" + "-" * 600, disk, in_doubt=True)[1] is None


def running(size, mounted, **options):
    cluster = DlmSimulatedCluster(size, **options)
    for number in cluster.nodes:
        cluster.power_on(number)
    for number in mounted:
        cluster.settle()
        cluster.client(number, "F")
    cluster.settle()
    return cluster


def in_doubt(cluster):
    return [number for number, node in cluster.nodes.items() if node.ocfs2 and rule.may_be_fenced(node.ocfs2)]


def test_only_the_minority_may_have_been_fenced():
    cluster = running(3, (1, 2, 3), fencing=FencingKind.MANUAL)
    assert in_doubt(cluster) == []
    cluster.engine.cut([[1, 2], [3]])
    cluster.settle()
    assert in_doubt(cluster) == [3]


@pytest.mark.parametrize("mounted", [(1, 2), (1,)])
def test_one_of_two_may_have_been_fenced_until_it_has_fenced_the_other(mounted):
    cluster = running(2, mounted, two_node=True, fencing=FencingKind.AUTOMATIC)
    cluster.ocfs2(1, FencingReadiness("scsi", "it has no path"))
    cluster.power_off(2)
    cluster.wait(60)
    assert in_doubt(cluster) == [1]
    cluster.ocfs2(1, FencingReadiness("scsi"))
    cluster.wait(60)
    assert in_doubt(cluster) == []


def test_the_second_of_two_countdowns_does_not_switch_the_first_node_off():
    cluster = running(2, (1, 2), two_node=True, fencing=FencingKind.AUTOMATIC)
    for number in cluster.nodes:
        cluster.ocfs2(number, FencingReadiness(notes.COUNTDOWN, "sda has no path left"))
    cluster.settle()
    [fs] = cluster.nodes[1].ocfs2.locals
    assert notes.expects_fence(cluster.nodes[1].ocfs2, fs), "the reset would count for crash_loop"
    cluster.ocfs2(2, ResetDue("sda has no path left"))
    cluster.wait(10)
    assert not cluster.nodes[2].ocfs2
    assert not cluster.nodes[1].ocfs2.fences
    assert cluster.nodes[1].ocfs2.group(fs).lost


def test_a_node_that_has_unmounted_meanwhile_goes_on():
    cluster = running(2, (1,), two_node=True)
    cluster.ocfs2(2, ResetDue("sda has no path left"))
    cluster.settle()
    assert cluster.nodes[2].ocfs2.reset is None
