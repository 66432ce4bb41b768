"""What status and the metrics say of a stuck node."""

import re

import pytest

from libo2cb.config import parse
from libo2cb.status.facts import Facts
from libo2cb.status.metrics import StatusCollector
from libo2cb.status.schema import KernelProblem
from libo2cb.status.verdict import findings
from ocfs2_controld.plugins.health.fence_advice import Situation
from ocfs2_controld.plugins.registry import PLUGINS
from ocfs2_controld.plugins.stuck.advice import objection
from ocfs2_controld.plugins.stuck.report import with_countdown
from protocol.frozen import replace
from protocol.health import Kind, Problem
from tests.cluster.hosts import Method
from tests.cluster.manual import F
from tests.support.reports import mentions, report
from tests.support.stuck_scene import Scene

STALL = KernelProblem(
    kind="disk_stalled", node="n3", seconds=9, what="F", why="a read", do="repair", needs_operator=True
)
COMMAND = 'fencing = { kind = "command", command = ["/bin/false"] }\n'


def stalled(it):
    return report(it.cluster, 2).model_copy(update={"kernel_problems": (STALL,)})


def shown(it, problems=()):
    w = it.cluster
    facts = Facts(
        ocfs2=with_countdown(stalled(it), w.watchers[2].machine, Situation(w.nodes[2].ocfs2, dict(problems)), w.now)
    )
    metrics = {sample.name: sample for metric in StatusCollector(facts, 0).collect() for sample in metric.samples}
    return {finding.code: finding for finding in findings(facts)}, metrics


def test_status_counts_down_to_the_fence_and_calls_no_operator():
    it = Scene(3, Method.SBD)
    it.on_disk_fault(3, "F", "stalls", 1000.0)
    it.on_seconds(16.0)
    found, metrics = shown(it)
    seconds = int(re.search(r"n3 will be fenced by n1 in (\d+) s", found["stuck_fence"].head)[1])
    assert mentions(found["stuck_fence"], "its disk has failed or stalled")
    assert metrics["ocfs2_stuck_fence_seconds"][1:3] == ({"node": "n3", "cause": "disk"}, pytest.approx(seconds, abs=1))
    assert not metrics["ocfs2_needs_operator"].value
    it.cluster.devices_unreachable = True
    assert it.fenced_after(seconds - 2) == []
    assert it.fenced_after(12) == [3]
    assert "n3 is being fenced by n1" in shown(it)[0]["stuck_fence"].head
    assert sorted(n for n, _ in it.cluster.stuck_log) == [1, 2, 3]

    it.on_seconds(65.0)
    found, metrics = shown(it)
    assert mentions(found["stuck_not_fenced"], "the fence has failed")
    assert not mentions(found["stuck_not_fenced"], "fence now"), "it would use the same device"
    assert found["disk_stalled"].needs_operator
    assert "ocfs2_stuck_fence_seconds" not in metrics


def test_no_fence_is_promised_or_advised_at_any_time_of_an_outage():
    it = Scene(3, Method.SBD)
    for node in (3, 1, 2):
        it.on_disk_fault(node, "F", "stalls", 1000.0)
    problems = {node: [Problem(Kind.DISK_STALLED, (F,), detail="read")] for node in (1, 2, 3)}
    for _ in range(40):
        it.on_seconds(1.0)
        found, _ = shown(it, problems)
        assert "stuck_fence" not in found
        assert not any(mentions(finding, "fence now") for finding in found.values())
    assert mentions(found["stuck_not_fenced"], "common cause")


def test_a_node_that_has_noticed_an_outage_first_gets_no_countdown():
    it = Scene(3, Method.SBD)
    it.on_disk_fault(3, "F", "stalls", 1000.0)
    it.on_seconds(16.0)
    machine = it.cluster.watchers[2].machine
    for node in (1, 2):  # their last test reads were before the fault
        evidence = machine._evidence[node]
        path = evidence.disks[F]._replace(works=evidence.disks[F].works._replace(until=-17.0))
        machine._evidence[node] = replace(evidence, disks={F: path})
    assert [verdict.obstacle for verdict in machine.verdicts(it.cluster.nodes[2].ocfs2, it.cluster.now)] == [""]
    assert "stuck_fence" not in shown(it)[0]


@pytest.mark.parametrize(
    ("others", "aborted", "words"),
    [
        ({}, True, ""),
        ({"spectator": (F,)}, False, "only read"),
        ({"full": (F,)}, True, "make room"),
        ({"replaying": True}, True, "yet to be replayed on n1"),
        ({"full": (F,), "replaying": True}, False, ""),
    ],
)
def test_the_evidence_speaks_against_a_fence_after_which_the_volume_would_still_hang(others, aborted, words):
    it = Scene()
    it.on_disk_fault(3, "F", "stalls", 1000.0)
    it.on_seconds(16.0)
    state = it.cluster.nodes[2].ocfs2
    found = it.cluster.watchers[2].machine.evidence(state, it.cluster.now)
    evidence = {node: replace(found[node], **others) for node in (1, 2)}
    evidence[3] = replace(found[3], aborted=found[3].disks if aborted else {})
    said = objection(state, evidence, 3)
    assert words in said
    assert bool(said) == bool(words)


@pytest.mark.parametrize(
    ("text", "enabled"),
    [
        (COMMAND + "timeouts.stuck = 30", True),
        (COMMAND, False),
        ("timeouts.stuck = 30", False),
        ('fencing.kind = "pacemaker"\ntimeouts.stuck = 30', True),
    ],
)
def test_it_needs_the_key_and_automatic_fencing(text, enabled):
    config = parse(f'engine.kind = "corosync"\nkernel.driver = "dlm"\n{text}')
    assert [spec.enabled(config) for spec in PLUGINS if spec.name == "stuck"] == [enabled]
