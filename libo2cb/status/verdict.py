"""Judges the two daemons' reports together: what is wrong, why, and what to do.

Pure: facts in, findings out. The first finding is line one of the status: it always answers whether anything is stopped
or frozen. Severity decides the order; `exit_code` is what `ocfs2_ctl status` exits with.

CHANGING is only for what ends by itself. Anything that waits for an operator is ACTION or worse, and has a line "do".
"""

from collections.abc import Iterator

from libo2cb.status.facts import Facts
from libo2cb.status.finding import EXITS, SEVERITY, Finding, Verdict
from libo2cb.status.findings_groups import group_finding, unseen_findings
from libo2cb.status.findings_heartbeat import timeout_findings
from libo2cb.status.findings_kernel import kernel_findings
from libo2cb.status.findings_nodes import engine_findings, node_findings, readiness_findings, unreachable_findings
from libo2cb.status.schema import Wait
from libo2cb.status.setup import START_ENGINE

__all__ = ["EXITS", "SEVERITY", "START_ENGINE", "Finding", "Verdict", "exit_code", "findings"]


def findings(facts: Facts) -> tuple[Finding, ...]:
    """All findings, worst first; empty if the cluster is healthy."""
    queued = tuple(node_findings(facts))
    found = [
        *_mistakes(facts),
        *_unanswered(facts),
        *unreachable_findings(facts),
        *engine_findings(facts),
        *readiness_findings(facts, queued),
        *queued,
    ]
    explained = {fs for node in facts.nodes if node.queue for fs in node.links}
    for group in facts.groups:
        finding = group_finding(facts, group)
        if finding and not (finding.verdict is Verdict.CHANGING and group.fs in explained):
            found.append(finding)
    found += unseen_findings(facts)
    found += _failed_tests(facts)
    found += _failed_plugins(facts)
    found += timeout_findings(facts)
    groups = {finding.group for finding in found if finding.group} | explained
    nodes = {finding.node for finding in found if finding.node}
    nodes |= {life.number for group in facts.groups if group.fs in groups for life in group.lost}
    for report in (facts.o2cb, facts.ocfs2):
        away = None if report is None or report.engine.up else report.engine.reason
        for wait in report.waits if report else ():
            reported = any(finding.mentions(wait.why) for finding in found if not finding.group)
            if wait.fs not in groups and wait.node not in nodes and not reported and not (away and away in wait.why):
                found.append(_wait(wait))
    found += kernel_findings(facts)
    return tuple(sorted(found, key=lambda f: (SEVERITY.index(f.verdict), -(f.seconds or 0.0))))


def exit_code(found: tuple[Finding, ...]) -> int:
    """0 healthy, 1 changing, 2 stopped, frozen or action needed, 3 a daemon is silent and the answer incomplete."""
    return max((EXITS[finding.verdict] for finding in found), default=0)


def _mistakes(facts: Facts) -> Iterator[Finding]:
    if facts.mistakes:
        do = "correct it; running daemons keep the configuration that they have read"
        lines = (*(("why", mistake) for mistake in facts.mistakes), ("do", do))
        yield Finding(Verdict.ACTION, "no daemon can start with this configuration", lines=lines)


def _unanswered(facts: Facts) -> Iterator[Finding]:
    first = "correct the configuration, then " if facts.mistakes else ""
    for silent in facts.silent:
        lines = (("why", silent.why), ("do", f"{first}{silent.do}"))
        yield Finding(Verdict.SILENT, f"{silent.daemon} does not answer", lines=lines)


def _failed_tests(facts: Facts) -> Iterator[Finding]:
    for test in facts.ocfs2.fencing.tests if facts.ocfs2 else ():
        if not test.ok:
            lines = (("why", test.text), ("do", test.do or ""))
            yield Finding(Verdict.ACTION, f"fencing of {test.node} has failed its test", lines=lines)


def _failed_plugins(facts: Facts) -> Iterator[Finding]:
    for plugin in facts.ocfs2.failed_plugins if facts.ocfs2 else ():
        lines = (("why", plugin.why), ("now", plugin.impact), ("do", plugin.do))
        yield Finding(Verdict.ACTION, f"the plugin {plugin.name} of ocfs2_controld has failed", plugin.seconds, lines)


def _wait(wait: Wait) -> Finding:
    lines = [("why", wait.why)] + ([("do", wait.do)] if wait.do else [])
    verdict = Verdict.ACTION if wait.do else Verdict.CHANGING
    head = wait.what if wait.what.endswith(" yet") else f"{wait.what} waits"
    return Finding(verdict, head, wait.seconds, tuple(lines), wait.fs, wait.node)
