"""The checkers of docs/invariants.md: pure functions of a recorded history.

    verdicts = judge(history)                    a whole history: recorded, built, or from a simulation
    judge = Judge(RULES); judge.feed(fact) ...   the same, fact by fact; judge.finish(at_rest=True) at the end
    python -m tests.invariants DIR               a recorded sandbox directory

INVARIANTS[N] maps a history to its violations of invariant N. The docstring of its class says what it checks, from
which records, and what is checked elsewhere.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from tests.invariants.checkers import clients, lifecycle, lockspaces, ordering, recovery, safety
from tests.invariants.history import O2CB, OCFS2, Client, Engine, Fact, History, HistoryBuilder, Kernel, Process, Source
from tests.invariants.verdict import Breach, Doubt, Judge, Rule, Verdict, judged

NUMBER_OF_INVARIANTS = 22
_ALL = (*ordering.RULES, *recovery.RULES, *safety.RULES, *clients.RULES, *lifecycle.RULES, *lockspaces.RULES)
RULES: tuple[type[Rule], ...] = tuple(sorted(_ALL, key=lambda rule: rule.invariant))
"""The checkers, ordered by the number of their invariant."""

INVARIANTS: Mapping[int, Callable[[History], Iterator[Breach]]] = {
    rule.invariant: partial(judged, rule) for rule in RULES
}
"""For each checked invariant, a function from a history to its violations."""


def judge(history: History) -> list[Verdict]:
    """Return the verdict on each invariant that applies, by number, in one pass over the history."""
    bench = Judge(RULES, history.owner)
    found: dict[int, list[Breach]] = {rule.invariant: [] for rule in RULES}
    for fact in history:
        for breach in bench.feed(fact):
            found[breach.invariant].append(breach)
    for breach in bench.finish(history.at_rest):
        found[breach.invariant].append(breach)
    return [Verdict(rule.invariant, rule.title, tuple(found[rule.invariant])) for rule in RULES]


def report(history: History, verdicts: list[Verdict]) -> str:
    """Format the verdicts: "0 invariants violated", or each violated invariant with the facts that violated it."""
    broken = [verdict for verdict in verdicts if not verdict.kept]
    facts = {fact.order: fact for fact in history}
    invariants = "invariant" if len(broken) == 1 else "invariants"
    lines = [f"{len(broken)} {invariants} violated ({len(facts)} facts, {len(verdicts)} invariants checked)"]
    for verdict in broken:
        lines.append(f"\ninvariant {verdict.invariant}, {verdict.title}")
        for breach in verdict.breaches:
            lines.append(f"  {breach.sentence}")
            lines.extend(f"    {facts[order]}" for order in breach.story if order in facts)
    if not history.at_rest:
        lines.append("not recorded as stable: liveness was not checked")
    lines.extend(f"not read: {problem}" for problem in history.problems)
    return "\n".join(lines)


__all__ = [
    "INVARIANTS",
    "NUMBER_OF_INVARIANTS",
    "O2CB",
    "OCFS2",
    "RULES",
    "Breach",
    "Client",
    "Doubt",
    "Engine",
    "Fact",
    "History",
    "HistoryBuilder",
    "Judge",
    "Kernel",
    "Process",
    "Rule",
    "Source",
    "Verdict",
    "judge",
    "judged",
    "report",
]
