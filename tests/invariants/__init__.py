"""The checkers of docs/internals/invariants.md: pure functions of a recorded history.

    verdicts = check_invariants(history)             a whole history: recorded, built, or from a simulation
    checker = Checker(RULES); checker.feed(fact)     the same, fact by fact; checker.finish(at_rest=True) at the end
    python -m tests.invariants DIR                   a recorded sandbox directory

INVARIANTS[N] maps a history to its violations of invariant N. The docstring of its class says what it checks, from
which records, and what is checked elsewhere.
"""

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from tests.invariants.checkers import clients, lifecycle, lockspaces, ordering, recovery, safety
from tests.invariants.history import O2CB, OCFS2, Client, Engine, Fact, History, HistoryBuilder, Kernel, Process, Source
from tests.invariants.verdict import Checker, Doubt, Rule, Verdict, Violation, violations_of

NUMBER_OF_INVARIANTS = 22
_ALL = (*ordering.RULES, *recovery.RULES, *safety.RULES, *clients.RULES, *lifecycle.RULES, *lockspaces.RULES)
RULES: tuple[type[Rule], ...] = tuple(sorted(_ALL, key=lambda rule: rule.invariant))
"""The checkers, ordered by the number of their invariant."""

INVARIANTS: Mapping[int, Callable[[History], Iterator[Violation]]] = {
    rule.invariant: partial(violations_of, rule) for rule in RULES
}
"""For each checked invariant, a function from a history to its violations."""


def check_invariants(history: History) -> list[Verdict]:
    """Return the verdict on each invariant that applies, by number, in one pass over the history."""
    bench = Checker(RULES, history.owner)
    found: dict[int, list[Violation]] = {rule.invariant: [] for rule in RULES}
    for fact in history:
        for violation in bench.feed(fact):
            found[violation.invariant].append(violation)
    for violation in bench.finish(history.at_rest):
        found[violation.invariant].append(violation)
    return [Verdict(rule.invariant, rule.title, tuple(found[rule.invariant])) for rule in RULES]


def report(history: History, verdicts: list[Verdict]) -> str:
    """Format the verdicts: "0 invariants violated", or each violated invariant with the facts that violated it."""
    broken = [verdict for verdict in verdicts if not verdict.kept]
    facts = {fact.order: fact for fact in history}
    invariants = "invariant" if len(broken) == 1 else "invariants"
    lines = [f"{len(broken)} {invariants} violated ({len(facts)} facts, {len(verdicts)} invariants checked)"]
    for verdict in broken:
        lines.append(f"\ninvariant {verdict.invariant}, {verdict.title}")
        for violation in verdict.violations:
            lines.append(f"  {violation.sentence}")
            lines.extend(f"    {facts[order]}" for order in violation.trace if order in facts)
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
    "Checker",
    "Client",
    "Doubt",
    "Engine",
    "Fact",
    "History",
    "HistoryBuilder",
    "Kernel",
    "Process",
    "Rule",
    "Source",
    "Verdict",
    "Violation",
    "check_invariants",
    "report",
    "violations_of",
]
