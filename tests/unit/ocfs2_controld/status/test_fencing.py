"""What status shows while fencing is deferred. It never advises powering off a node that may be healthy."""

import re

import pytest

from libo2cb.status.facts import Facts
from libo2cb.status.screens import joining, status
from ocfs2_controld.core.events import FencingReadiness, SelfFenced
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.status.reasons import title
from protocol.client import NO_VOLUME
from tests.cluster.dlm.simulated import DlmSimulatedCluster
from tests.cluster.simulated import uuid
from tests.support.manual import DOCS, blocks
from tests.support.reports import report


def running(size=3, mounted=(1, 2), **options):
    cluster = DlmSimulatedCluster(size, **options)
    cluster.restart, cluster.manual_fences = 30.0, True
    for number in cluster.nodes:
        cluster.power_on(number)
    for number in mounted:
        cluster.settle()
        cluster.client(number, "F")
    cluster.settle()
    return cluster


def screen(cluster, number=1):
    cluster.wait(6)
    return " ".join(" ".join(status(Facts(ocfs2=report(cluster, number)))).split())


@pytest.mark.parametrize("fencing", [FencingKind.AUTOMATIC, FencingKind.MANUAL])
@pytest.mark.parametrize("number", [1, 3])
def test_a_stopped_corosync_is_waited_for(fencing, number):
    cluster = running(fencing=fencing)
    cluster.engine.stop_engine(2)
    shown = screen(cluster, number)
    assert "n2's corosync was stopped" in shown
    assert "fenced in 24 s" in shown
    assert "power n2 off" not in shown
    assert "fence ack" not in shown


@pytest.mark.parametrize(
    ("fencing", "failure"),
    [(FencingKind.AUTOMATIC, "restart"), (FencingKind.MANUAL, "restart"), (FencingKind.MANUAL, "partition")],
)
def test_a_node_that_is_back_in_corosync_has_the_grace_time_to_answer(fencing, failure):
    cluster = running(fencing=fencing)
    if failure == "restart":
        cluster.engine.stop_engine(2)
    else:
        cluster.engine.cut([[1, 3], [2]])
    cluster.wait(6)
    cluster.kill_ocfs2(2)
    if failure == "restart":
        cluster.engine.start_engine(2)
    else:
        cluster.engine.heal()
    shown = screen(cluster)
    assert "n2 is a member again" in shown
    assert "power n2 off" not in shown
    assert "fence ack" not in shown
    cluster.wait(cluster.grace)
    assert "member again" not in screen(cluster)


@pytest.mark.parametrize(("mounted", "verdict"), [((1, 2), "FROZEN"), ((), "ACTION")])
def test_lowered_expected_votes_show_both_ways_to_continue(mounted, verdict):
    cluster = running(2, mounted)
    cluster.engine.cut([[1], [2]])
    cluster.lower_votes(1)
    shown = screen(cluster)
    assert shown.startswith((verdict, "STOPPED") if mounted else verdict), shown
    assert "ocfs2_ctl fence ack n2" in shown
    assert "ocfs2_ctl fence now n2" in shown
    cluster.ocfs2(1, FencingReadiness("scsi", "its key is gone", "reboot"))
    assert "fence now" not in screen(cluster), "it would be refused"


@pytest.mark.parametrize("fencing", [FencingKind.AUTOMATIC, FencingKind.MANUAL])
def test_a_fenced_node_reports_it_and_does_not_fence_the_survivor(fencing):
    cluster = running(2, (1,), two_node=True, fencing=fencing)
    cluster.ocfs2(2, SelfFenced("its key is gone"))
    cluster.engine.cut([[1], [2]])
    shown = screen(cluster, 2)
    assert "this node is fenced: its key is gone" in shown
    assert "reboot this node" in shown
    assert "power n1 off" not in shown
    assert "fence ack" not in shown
    assert (2, 1) not in cluster.fences


def test_a_fencing_method_that_is_not_ready_asks_for_action():
    cluster = running()
    cluster.ocfs2(1, FencingReadiness("scsi", "its key is missing", "run ocfs2_ctl fence unfence"))
    shown = screen(cluster)
    assert shown.startswith("ACTION"), shown
    assert "run ocfs2_ctl fence unfence" in shown


def test_the_wait_of_a_boot_is_named_after_its_unit():
    assert title(running().nodes[1].ocfs2, NO_VOLUME) == "ocfs2-cluster.service"


def test_a_waiting_mount_shows_what_the_manual_says():
    cluster = DlmSimulatedCluster(3)
    cluster.power_on(1)
    cluster.settle()
    cluster.client(1, "F")
    cluster.wait(7)
    lines = joining(Facts(ocfs2=report(cluster, 1)), uuid("F"), 7)
    assert lines == dict(blocks(DOCS / "commands.md"))["text waiting"].splitlines()


def test_the_request_of_a_boot_is_not_shown_as_a_volume_of_zeroes():
    cluster = running(mounted=(3,))
    cluster.power_off(3)
    cluster.wait(40)
    found = report(cluster, 1).model_copy(update={"driver": "dlm"})
    facts = Facts(ocfs2=found.model_validate_json(found.model_dump_json().replace(uuid("F"), NO_VOLUME)))
    for details in (False, True):
        text = "\n".join(status(facts, details=details))
        assert "the volumes: n3 " in text
        assert not re.search(r"\b0{8}", text)
