"""Findings from the kernels: disks, the DLM's connections, lock recovery and journals. Pure."""

from collections.abc import Iterator
from typing import Final

from libo2cb.status.facts import Facts
from libo2cb.status.finding import Finding, Verdict
from libo2cb.status.human import clean, since, took
from libo2cb.status.schema import JournalReplay, KernelProblem
from protocol.health import Kind

_NETWORK: Final = frozenset({Kind.PORT_BLOCKED, Kind.CONNECTION_DEAD})
_FREEZING: Final = _NETWORK | {Kind.DISK_STALLED, Kind.RECOVERY_STUCK}
"""With these, I/O waits. With the others it fails."""


def kernel_findings(facts: Facts) -> Iterator[Finding]:
    """The problems that the kernels report, and the journal replays that run."""
    if facts.ocfs2 is None:
        return
    cut = {link.name for link in facts.o2cb.cut_links} if facts.o2cb else set()
    for problem in facts.ocfs2.kernel_problems:
        # A link that corosync reports as down has a finding of its own, and no firewall is to blame.
        if not (problem.kind in _NETWORK and cut & {problem.node, problem.peer}):
            yield _problem(problem)
    for replay in facts.ocfs2.journal_replays:
        if not replay.done:
            head = f"{facts.fs_name(replay.lockspace)}: {_journal(replay)} is being replayed"
            lines = (("now", "I/O that needs its locks waits until that has finished"),)
            yield Finding(Verdict.CHANGING, head, replay.seconds, lines, replay.lockspace)


def replayed(facts: Facts) -> list[str]:
    """A line for the last finished replay of each filesystem and node."""
    done = [replay for replay in (facts.ocfs2.journal_replays if facts.ocfs2 else ()) if replay.done]
    last = {(replay.lockspace, replay.node): replay for replay in reversed(done)}
    return [
        clean(f"{facts.fs_name(x.lockspace)}: {_journal(x)} was replayed {since(x.ago)} ago, in {took(x.seconds)}")
        for x in last.values()
    ]


def _problem(problem: KernelProblem) -> Finding:
    verdict = Verdict.FROZEN if problem.kind in _FREEZING else Verdict.ACTION if problem.do else Verdict.CHANGING
    lines = (("why", problem.why), *((("do", problem.do),) if problem.do else ()))
    first, *others = problem.lockspaces or (None,)
    return Finding(verdict, problem.what, problem.seconds, lines, first, other_groups=tuple(filter(None, others)))


def _journal(replay: JournalReplay) -> str:
    return f"the journal of {replay.node}" if replay.node else f"journal {replay.journal}"
