"""Findings about corosync, the daemons' readiness, and the nodes' entries in the kernel. Pure."""

from collections.abc import Iterator, Sequence
from typing import Final

from libo2cb.engine.advice import partition_advice
from libo2cb.status.facts import Facts
from libo2cb.status.finding import Finding, Verdict
from libo2cb.status.findings_groups import NO_ENGINE, QUORUM_ADVICE, blocked
from libo2cb.status.human import counted, moment
from libo2cb.status.schema import O2cbReport, Ocfs2Report, TreeNode, Wait
from libo2cb.status.setup import START_ENGINE
from protocol.identity import endpoint

RELEASED: Final = "released at "
IN_USE: Final = "in use: "
"""How the lines about the filesystems of a queued change begin."""


def engine_findings(facts: Facts) -> Iterator[Finding]:
    """The membership layer; one finding if both daemons report the same."""
    shown: set[str] = set()
    stopped = any(group.state == "stopped" for group in facts.groups)
    by_group = facts.ocfs2.engine if facts.ocfs2 and stopped else None  # a stopped group's finding reports it
    for report in _reports(facts):
        engine = report.engine
        if by_group and not by_group.up and (engine.up, engine.reason) == (by_group.up, by_group.reason):
            continue
        lines: tuple[tuple[str, str], ...]
        if not engine.up:
            sentence = NO_ENGINE
            lines = (("why", engine.reason or "reason unknown"), ("do", engine.do or START_ENGINE))
        elif needs_quorum(facts, report) and not stopped:
            sentence = f"no quorum ({engine.votes or 'votes unknown'}): nothing can be mounted"
            lines = (("do", engine.do or QUORUM_ADVICE),)
        else:
            continue
        if sentence not in shown:
            shown.add(sentence)
            yield Finding(Verdict.ACTION, sentence, lines=lines)


def needs_quorum(facts: Facts, report: O2cbReport | Ocfs2Report) -> bool:
    """Whether quorum is missing and needed. With disk heartbeat the kernel does not need it."""
    return not report.engine.quorate and report.engine.ring is not None and not facts.classic


def readiness_findings(facts: Facts, nodes: Sequence[Finding]) -> Iterator[Finding]:
    """Daemons that are not ready, unless a finding about corosync or this node explains it."""
    for report in _reports(facts):
        if report.ready or not report.engine.up or needs_quorum(facts, report):
            continue
        if report is facts.o2cb and any(finding.node == report.local for finding in nodes):
            continue
        reason = report.reason or "reason unknown"
        waits = [wait for wait in report.waits if wait.why in reason]
        seconds = max((wait.seconds for wait in waits), default=None)
        yield _finding_for_waits(f"{report.daemon} is not ready", seconds, [("why", reason)], waits)
    if facts.o2cb and facts.ocfs2 and not facts.ocfs2.o2cb:
        yield Finding(
            Verdict.CHANGING,
            "ocfs2_controld has no connection to o2cb_controld",
            lines=(("why", "both answer here: they are about to connect, or use different sockets.ordering"),),
        )


def unreachable_findings(facts: Facts) -> Iterator[Finding]:
    """Nodes that the others cannot reach at their address. Shown before quorum, which may be missing because of it."""
    for node in facts.nodes:
        if node.unreached and node.tree == "ok":  # otherwise its pending change is reported
            head = f"other nodes cannot reach {node.name}, and cannot mount what it has mounted"
            yield Finding(Verdict.ACTION, head, lines=(("why", node.unreached), ("do", node.do or "")))
    for cut in facts.o2cb.cut_links if facts.o2cb else ():
        head, why, do = partition_advice(cut.name, cut.link, cut.address)
        yield Finding(Verdict.ACTION, head, cut.seconds, (("why", why), ("do", do)))


def node_findings(facts: Facts) -> Iterator[Finding]:
    """Nodes whose entry differs from the nodelist. A change in progress shows as o2cb_controld not being ready."""
    for node in facts.nodes:
        if node.tree == "unfit":
            yield Finding(
                Verdict.ACTION,
                f"{node.name} cannot be added to the kernel",
                node.queue_seconds,
                (
                    ("why", node.queue or "its id, name or address is not valid for the kernel"),
                    ("do", node.do or f"change {node.name} in the cluster's nodelist"),
                ),
                node=node.number,
            )
        elif node.queue is not None:
            yield _queued(facts, node)
        elif node.tree != "ok" and facts.o2cb and facts.o2cb.ready:
            yield _finding_for_waits(
                f"the kernel's entry for {node.name} is not as configured ({node.tree})",
                None,
                [],
                _waits_of(facts, node),
                node.number,
            )


def _reports(facts: Facts) -> Iterator[O2cbReport | Ocfs2Report]:
    reports: tuple[O2cbReport | Ocfs2Report | None, ...] = (facts.o2cb, facts.ocfs2)
    yield from (report for report in reports if report is not None)


def _waits_of(facts: Facts, node: TreeNode) -> list[Wait]:
    return [wait for wait in (facts.o2cb.waits if facts.o2cb else ()) if wait.node == node.number]


def _finding_for_waits(
    head: str, seconds: float | None, lines: list[tuple[str, str]], waits: Sequence[Wait], node: int | None = None
) -> Finding:
    """A finding that needs an operator if one of its waits has a remedy."""
    do = [("do", text) for text in dict.fromkeys(wait.do for wait in waits if wait.do)]
    return Finding(Verdict.ACTION if do else Verdict.CHANGING, head, seconds, (*lines, *do), node=node)


def _queued(facts: Facts, node: TreeNode) -> Finding:
    """A queued change of a node's entry, with a line for each filesystem that refers to it."""
    what = {"missing": "addition", "incomplete": "renewal"}.get(node.tree, "removal")
    if node.links:
        refer = "refers" if len(node.links) == 1 else "refer"
        head = f"{what} of {node.name} is queued: {counted(len(node.links), 'filesystem')} still {refer} to it"
    else:
        # The daemon says "removal of n3: why".
        why = (node.queue or "").partition(": ")
        head = f"{what} of {node.name} is queued: {why[2] or why[0]}"
    stopped = [facts.fs_name(fs) for fs in node.links if (group := facts.group(fs)) and group.state == "stopped"]
    if stopped:
        head += f"; {' '.join(stopped)} {'is' if len(stopped) == 1 else 'are'} stopped"
    rows = [(facts.fs_name(gone.fs), f"{RELEASED}{moment(gone.at)}") for gone in node.gone]
    rows += [(facts.fs_name(fs), f"{IN_USE}{_why_linked(facts, fs, node)}") for fs in node.links]
    rows.append(("then", _next_step(facts, node)))
    return _finding_for_waits(head, node.queue_seconds, rows, _waits_of(facts, node), node.number)


def _why_linked(facts: Facts, fs: str, node: TreeNode) -> str:
    group = facts.group(fs)
    if group is None:
        return (
            "ocfs2_controld does not answer" if facts.ocfs2 is None else "ocfs2_controld does not know this filesystem"
        )
    if waiting := blocked(facts, group):
        return f"its recovery waits for {waiting}"
    if any(member.number == node.number for member in group.members):
        return f"{node.name} is still a member; it is removed when it unmounts or is fenced"
    return f"{facts.short(fs)} is {group.state}"


def _next_step(facts: Facts, node: TreeNode) -> str:
    wanted = node.wanted
    if wanted is None:
        return (
            f"remove {node.name}"
            if node.tree != "missing"
            else f"add {node.name} as {endpoint(node.address, node.port)}"
        )
    steps = f"add {wanted.name} as {endpoint(wanted.address, wanted.port)}"
    if node.tree != "missing":
        steps = f"remove {node.name}, {steps}"
    reasons = []
    if node.tree == "differs" and node.member:
        changed = "address" if wanted.address != node.address else "name" if wanted.name != node.name else "port"
        back = any(lost.number == node.number for group in facts.groups for lost in group.lost)
        reasons.append(f"it is back with a new {changed}" if back else f"it has a new {changed} in the configuration")
    if any(joiner.number == wanted.number for group in facts.groups for joiner in group.queue):
        reasons.append("its mount waits")
    return f"{steps} ({'; '.join(reasons)})" if reasons else steps
