"""What status and the metrics say of a stuck node."""

import re
from types import SimpleNamespace

import pytest

from libo2cb.config import parse
from libo2cb.status.facts import Facts
from libo2cb.status.metrics import StatusCollector
from libo2cb.status.schema import KernelProblem
from libo2cb.status.verdict import findings
from ocfs2_controld.plugins.registry import PLUGINS
from ocfs2_controld.plugins.stuck.advice import StuckAdvice
from ocfs2_controld.plugins.stuck.report import with_countdown
from tests.cluster.hosts import Method
from tests.support.reports import report
from tests.support.stuck_scene import Scene

STALL = KernelProblem(
    kind="disk_stalled", node="n3", seconds=9, what="F", why="a read", do="repair", needs_operator=True
)
COMMAND = 'fencing = { kind = "command", command = ["/bin/false"] }\n'


def stalled(it):
    return report(it.cluster, 2).model_copy(update={"kernel_problems": (STALL,)})


def shown(it):
    w = it.cluster
    facts = Facts(ocfs2=with_countdown(stalled(it), w.watchers[2].machine, w.nodes[2].ocfs2, w.now))
    metrics = {sample.name: sample for metric in StatusCollector(facts, 0).collect() for sample in metric.samples}
    return {finding.code: finding for finding in findings(facts)}, metrics


def test_status_counts_down_to_the_fence_and_calls_no_operator():
    it = Scene(3, Method.SBD)
    it.on_disk_fault(3, "F", "stalls", 1000.0)
    it.on_seconds(16.0)
    found, metrics = shown(it)
    seconds = int(re.search(r"n3 will be fenced by n1 in (\d+) s", found["stuck_fence"].head)[1])
    assert found["stuck_fence"].mentions("its disk has failed or stalled")
    assert metrics["ocfs2_stuck_fence_seconds"][1:3] == ({"node": "n3", "cause": "disk"}, pytest.approx(seconds, abs=1))
    assert not metrics["ocfs2_needs_operator"].value
    it.cluster.devices_unreachable = True
    assert it.fenced_after(seconds - 2) == []
    assert it.fenced_after(12) == [3]
    assert "n3 is being fenced by n1" in shown(it)[0]["stuck_fence"].head
    assert sorted(n for n, _ in it.cluster.stuck_log) == [1, 2, 3]

    it.on_seconds(65.0)
    found, metrics = shown(it)
    assert found["stuck_not_fenced"].mentions("the fence has failed")
    assert found["disk_stalled"].needs_operator
    assert "ocfs2_stuck_fence_seconds" not in metrics


@pytest.mark.parametrize(
    ("text", "advice"),
    [
        (COMMAND + "timeouts.stuck = 30", None),
        (COMMAND, "repair; with timeouts.stuck, "),
        ("timeouts.stuck = 30", "repair; with timeouts.stuck and a fence device, "),
        ('fencing.kind = "pacemaker"\ntimeouts.stuck = 30', None),
    ],
)
def test_it_needs_the_key_and_automatic_fencing_and_otherwise_the_remedy_says_so(text, advice):
    config = parse(f'engine.kind = "corosync"\nkernel.driver = "dlm"\n{text}')
    enabled = [spec.name for spec in PLUGINS if spec.name.startswith("stuck") and spec.enabled(config)]
    assert enabled == ["stuck_advice" if advice else "stuck"]
    if advice:
        [problem] = StuckAdvice(SimpleNamespace(config=config)).extend_report(stalled(Scene())).kernel_problems
        assert problem.do.startswith(advice)
