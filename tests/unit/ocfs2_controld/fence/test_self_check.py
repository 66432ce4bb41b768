"""When a running node counts as not fenced. The transcripts `fencing/own_ports_*` show the usual cases."""

import pytest

from libo2cb.fence.proof import STOPS, FenceEffect, Verdict
from libo2cb.fence.scsi import rules
from ocfs2_controld.core.events import FenceEffectFound, OwnDevicesAsked
from ocfs2_controld.core.vouching import own_effect
from tests.cluster.healthy_nodes import HealthyNodes
from tests.cluster.hosts import Method
from tests.cluster.simulated import uuid
from tests.simulation.scheduler import begin
from tests.transcripts.cluster_commands import Interpreter


class Scene(Interpreter):
    def runs(self, n):
        self.cluster.settle()
        return self.cluster.nodes[n].kernel.runs(uuid("F"))


def test_an_answer_from_before_the_last_absence_does_not_count():
    scene = Scene().play("set ports; running 3 F n1; halt n3; hold n1 ask; cut n1; heal")
    earlier = scene.cluster.nodes[1].ocfs2.channel.change
    scene.play("cut n1; heal").cluster.ocfs2(1, OwnDevicesAsked(earlier, Verdict.NO))
    assert not scene.runs(1)
    scene.cluster.ocfs2(1, OwnDevicesAsked(scene.cluster.nodes[1].ocfs2.channel.change, Verdict.NO))
    assert scene.runs(1)


def test_nobody_attests_for_a_node_after_its_fence():
    cluster = Scene().play("set ports; running 3 F n1; cut n1; fenced n1").cluster
    assert {x.node for x in cluster.nodes[3].ocfs2.fencing.self_check.unfenced} == {2, 3}


@pytest.mark.parametrize(("theirs", "opaque"), [(Method.PORT, True), (Method.SCRIPT, True), (Method.MANUAL, False)])
def test_a_method_that_only_a_peer_has_is_not_known_to_stop_this_node(theirs, opaque):
    cluster = HealthyNodes(3, Method.POWER, 0)
    cluster.hosts[2].method = theirs
    begin(cluster)
    assert own_effect(cluster.nodes[1].ocfs2) == FenceEffect(opaque=opaque)


@pytest.mark.parametrize("in_time", [True, False])
def test_a_new_daemon_gives_its_method_a_moment_before_it_assumes_the_worst(in_time):
    scene = Scene().play("set ports; set two nodes; set no handover; running 2 F n1; halt n2; kill n1 ocfs2")
    scene.cluster.effect = FenceEffect(askable=True, opaque=True, provisional=True)
    scene.play(f"start n1 ocfs2; wait {1 if in_time else 3}").cluster.ocfs2(1, FenceEffectFound(STOPS))
    assert scene.runs(1) is in_time


KEPT = rules.Reading("a", frozenset({1, 2}), reserved=True)
REMOVED = rules.Reading("a", frozenset({2}), reserved=True)
WIPED, SILENT = rules.Reading("a"), rules.Reading("b", error="timed out")


@pytest.mark.parametrize(
    ("readings", "fenced"), [([KEPT, SILENT], False), ([REMOVED, SILENT], True), ([SILENT], None), ([WIPED], None)]
)
def test_what_the_disks_say_of_the_own_key(readings, fenced):
    answer = rules.is_cut_off(rules.observe(rules.Registration(1, frozenset("ab")), readings), readings)
    assert isinstance(answer, rules.Blocked) if fenced is None else answer is fenced
