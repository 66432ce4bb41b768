"""The facts of status as Prometheus metrics. Their names and labels are an interface.

What a silent daemon would have reported is left out instead of being set to 0, so that no alert rests on a guess.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any, Final, get_args

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from libo2cb.human import clean
from libo2cb.status.facts import Facts
from libo2cb.status.redundancy import NodeState, degraded, member_detours, node_states
from libo2cb.status.schema import Group, Ocfs2Report
from libo2cb.status.verdict import Verdict, findings

PREFIX: Final = "ocfs2_"
_LOCKSPACE: Final = "lockspace volume"
_GROUP_STATES: Final = get_args(Group.model_fields["state"].annotation)

Samples = Mapping[Any, float | None] | float | None
"""Values by their tuple of labels, or the one value of a metric without labels. None leaves a sample out."""


@dataclass(frozen=True, eq=False)  # the registry hashes it
class StatusCollector(Collector):
    """The metrics of facts that were gathered at `now`, in seconds since the epoch."""

    facts: Facts
    now: float

    def collect(self) -> Iterable[Metric]:
        """All metrics that have a sample."""
        facts = self.facts
        metrics = [_metric("metrics_timestamp_seconds", "When these metrics were gathered.", self.now), *_node(facts)]
        if facts.o2cb or facts.ocfs2:
            metrics += _cluster(facts)
        if facts.ocfs2:
            metrics += [
                *_fencing(facts.ocfs2),
                *_lockspaces(facts),
                *_lock_waits(facts, facts.ocfs2.local),
                _kernel_problems(facts.ocfs2),
                *_lockspace_totals(facts, facts.ocfs2),
            ]
        return [metric for metric in metrics if metric.samples]


def _metric(name: str, description: str, samples: Samples, labels: str = "") -> Metric:
    family = CounterMetricFamily if name.endswith("_total") else GaugeMetricFamily
    metric = family(PREFIX + name, description, labels=labels.split())
    if not isinstance(samples, Mapping):
        samples = {(): samples}
    for key, value in samples.items():
        if value is not None:
            metric.add_metric([clean(label) for label in key], float(value))
    return metric


def _node(facts: Facts) -> Iterator[Metric]:
    reports = [report for report in (facts.o2cb, facts.ocfs2) if report]
    found = findings(facts)
    worst = next((finding.verdict for finding in found), Verdict.OK)
    verdicts = {(verdict.lower(),): verdict is worst for verdict in Verdict}
    yield _metric("status", "1 for the verdict of ocfs2_ctl status, 0 for the others.", verdicts, "verdict")
    yield _metric("findings", "Problems that status shows, by code.", Counter((x.code,) for x in found), "code")
    yield _metric("needs_operator", "Whether somebody has to act.", any(x.needs_operator for x in found))
    yield _metric("config_valid", "Whether the daemons could start with controld.toml as it is.", not facts.mistakes)
    mounts = {(point,): mounted for point, mounted in facts.expected_mounts}
    yield _metric("volume_mounted", "Whether a volume that a boot mounts is mounted.", mounts, "mount_point")
    up = {(silent.daemon,): False for silent in facts.silent} | {(str(report.daemon),): True for report in reports}
    yield _metric("daemon_up", "Whether the daemon answers.", up, "daemon")
    yield _metric("daemon_ready", "Whether the daemon is ready.", {(r.daemon,): r.ready for r in reports}, "daemon")
    uptimes = {(str(report.daemon),): report.uptime for report in reports}
    yield _metric("daemon_uptime_seconds", "Time since the daemon started.", uptimes, "daemon")
    versions = {(str(r.daemon), r.version, r.driver, r.cluster or "", r.local_name or ""): 1 for r in reports}
    yield _metric(
        "daemon_info", "The daemon's version, driver, cluster and node.", versions, "daemon version driver cluster node"
    )


def _cluster(facts: Facts) -> Iterator[Metric]:
    engines = [report.engine for report in (facts.o2cb, facts.ocfs2) if report]
    yield _metric("corosync_up", "Whether the daemons are connected to corosync.", all(it.up for it in engines))
    yield _metric("quorate", "Whether this node has quorum.", any(it.up and it.quorate for it in engines))
    yield _metric(
        "degraded",
        "Whether a node, a vote, a link or a fencer is missing, or one failure loses quorum.",
        bool(degraded(facts)),
    )
    states = {(name, str(state)): state is now for name, now in node_states(facts).items() for state in NodeState}
    yield _metric("node_state", "1 for each configured node's state, 0 for the others.", states, "node state")
    detours = {(it.name,): it for it in member_detours(facts)}
    in_use = {key: it.in_use for key, it in detours.items()}
    yield _metric("detour_in_use", "Whether the DLM reaches the node over a second link.", in_use, "node")
    broken = {key: it.obstacle is not None for key, it in detours.items()}
    yield _metric("detour_broken", "Whether that detour does not work, or would not.", broken, "node")


def _fencing(report: Ocfs2Report) -> Iterator[Metric]:
    lost = [*report.unfenced, *(node for group in report.groups for node in group.lost)]
    yield _metric("fence_pending", "Nodes that await fencing.", len({node.name for node in lost if not node.fenced}))
    yield _metric("fence_automatic", "Whether a failed node is fenced without an operator.", report.fencing.alone)
    # Of two devices with the same agent, the one that failed comes last and so counts.
    tests = {(it.node, it.agent): it.ok for it in sorted(report.fencing.tests, key=lambda test: not test.ok)}
    yield _metric("fence_device_ok", "Whether the fence device passed its last test.", tests, "node agent")
    if stuck := report.stuck:
        due = {(node.name, node.cause): node.fence_in for node in stuck.nodes}
        yield _metric("stuck_fence_seconds", "Time until a node that hangs the others is fenced.", due, "node cause")
        yield _metric("stuck_fences_total", "Fences of such nodes started by this node.", stuck.attempts)
    if counters := report.counters:
        yield _metric("fence_attempts_total", "Fences started by this node.", counters.fence_attempts)
        yield _metric("fence_failures_total", "Fences started by this node that failed.", counters.fence_failures)


def _kernel_problems(report: Ocfs2Report) -> Metric:
    problems = Counter((problem.node, problem.kind) for problem in report.kernel_problems)
    return _metric("kernel_problems", "Problems of a node's kernel or disks that block I/O.", problems, "node kind")


def _labels(facts: Facts, fs: str) -> tuple[str, ...]:
    return fs, facts.fs_name(fs)


def _lockspaces(facts: Facts) -> Iterator[Metric]:
    groups = {_labels(facts, group.fs): group for group in facts.groups if group.here}
    states = {(*key, state): group.state == state for key, group in groups.items() for state in _GROUP_STATES}
    yield _metric("lockspace_state", "1 for the lockspace's state, 0 for the others.", states, f"{_LOCKSPACE} state")
    members = {key: len(group.members) for key, group in groups.items()}
    yield _metric("lockspace_members", "Nodes in the lockspace.", members, _LOCKSPACE)
    stopped = {key: group.stopped_for or 0 for key, group in groups.items()}
    yield _metric("lockspace_current_stop_seconds", "How long it has been stopped; 0 if it runs.", stopped, _LOCKSPACE)


def _lock_waits(facts: Facts, local: int | None) -> Iterator[Metric]:
    longest = {fs: 0.0 for fs, why in facts.lock_tables if not why}
    for wait in facts.lock_waits:
        if not wait.intended and wait.waiter == local:
            longest[wait.lockspace] = max(longest.get(wait.lockspace, 0.0), wait.seconds or 0.0)
    seconds = {_labels(facts, fs): value for fs, value in longest.items()}
    yield _metric("lock_wait_seconds", "This node's longest current wait for a filesystem's lock.", seconds, _LOCKSPACE)
    whole = {_labels(facts, fs): not why for fs, why in facts.lock_tables}
    yield _metric("lock_table_read", "Whether all its locks could be searched for waits.", whole, _LOCKSPACE)


def _lockspace_totals(facts: Facts, report: Ocfs2Report) -> Iterator[Metric]:
    totals = {}
    if report.counters:
        totals = {_labels(facts, lockspace.fs): lockspace for lockspace in report.counters.lockspaces}
    for name, description, field in (
        ("lockspace_stopped_seconds_total", "Time spent stopped, for any reason.", "stopped_seconds"),
        ("recoveries_total", "Recoveries from the failure of a node.", "recoveries"),
        ("recovery_seconds_total", "Time spent stopped for these recoveries.", "recovery_seconds"),
        ("last_recovery_seconds", "Time spent stopped for the latest recovery.", "last_recovery_seconds"),
    ):
        yield _metric(name, description, {key: getattr(it, field) for key, it in totals.items()}, _LOCKSPACE)
    # The report omits lockspaces without POSIX locks.
    here = [_labels(facts, group.fs) for group in facts.groups if group.here and facts.dlm]
    locks = Counter({(*key, state): 0 for key in here for state in ("held", "waiting")})
    for posix in report.posix_locks:
        key = _labels(facts, posix.lockspace)
        locks.update({(*key, "held"): posix.held, (*key, "waiting"): posix.waiting})
    yield _metric("posix_locks", "POSIX locks that are held or waited for.", locks, f"{_LOCKSPACE} state")
