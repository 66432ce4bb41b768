"""The coverage of runs: the entries of each transition table, and which fault hit a group in which phase."""

from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from libo2cb.daemon.machine import Move, Table
from o2cb_controld.changes import NODE
from o2cb_controld.lock_requests import REQUEST
from o2cb_controld.shutdown import SHUTDOWN
from ocfs2_controld.core.table import PHASES
from ocfs2_controld.drivers.links.mounts import USAGE
from ocfs2_controld.fence.coordinator import FENCING
from ocfs2_controld.mount.clients import SESSIONS
from protocol.group import Phase
from tests.cluster.checked import Tally

TABLES: tuple[Table[Any, Any, Any], ...] = (PHASES, USAGE, SESSIONS, FENCING, NODE, REQUEST, SHUTDOWN)
"""All transition tables of both controllers."""


@dataclass
class Coverage:
    """Totals over many runs.

    Attributes:
        recovered: the runs in which the check of progress has seen a recovery from a failed node.
        refusals: by kernel call, the runs in which an interlock has refused one.
        pairs: the (table, state, event) entries that some run has looked up.
        met: (fault, the phase of a group in some node's table when the fault occurred).
    """

    runs: int = 0
    recovered: int = 0
    steps: int = 0
    starts: int = 0
    mounts: int = 0
    fenced: int = 0
    facts: int = 0
    seconds: float = 0.0
    refusals: Counter[str] = field(default_factory=Counter)
    faults: dict[str, int] = field(default_factory=dict)
    met: set[tuple[str, str]] = field(default_factory=set)
    pairs: set[tuple[str, str, str]] = field(default_factory=set)

    def add(self, tally: Tally) -> None:
        """Count one run."""
        self.runs += 1
        self.recovered += tally.has_recovered
        self.steps += tally.steps
        self.starts += tally.starts
        self.mounts += tally.mounts
        self.fenced += tally.fenced
        self.facts += tally.facts
        self.seconds += tally.seconds
        for name, count in tally.faults.items():
            self.faults[name] = self.faults.get(name, 0) + count
        self.met |= tally.met
        self.refusals.update(tally.refusals)

    def of(self, table: Table[Any, Any, Any]) -> int:
        """How many entries of this table were looked up."""
        return sum(1 for name, _, _ in self.pairs if name == table.name)

    def unmet(self, table: Table[Any, Any, Any]) -> list[str]:
        """The entries of this table that no run has reached."""
        return [f"{s.name} {e.name}" for s, e, _ in table if (table.name, s.name, e.name) not in self.pairs]

    def report(self) -> str:
        """A human-readable summary."""
        lines = [
            f"{self.runs} runs, {self.steps} steps, {self.seconds:.0f} s of simulated time",
            f"{sum(self.faults.values())} faults of {len(self.faults)} kinds",
            f"{self.mounts} mounts answered 0, {self.starts} STARTs, {self.fenced} fences, {self.facts} facts checked",
            f"{self.recovered / max(self.runs, 1):.0%} of the runs recovered a failed node in the check of progress",
            f"runs in which the interlock refused a call: {dict(self.refusals) or 0}",
            f"faults x phases: {len(self.met)} of {len(self.faults) * len(Phase)}",
        ]
        lines += [f"pairs of '{t.name}': {self.of(t)} of {sum(1 for _ in t)}" for t in TABLES]
        return "\n".join(lines)


@contextmanager
def watched(coverage: Coverage) -> Iterator[None]:
    """Record every lookup in a transition table while the context is active."""
    look = Table.__getitem__
    pairs = coverage.pairs

    def spied(table: Table[Any, Any, Any], pair: tuple[Enum, Enum]) -> Move[Any, Any]:
        pairs.add((table.name, pair[0].name, pair[1].name))
        return look(table, pair)

    Table.__getitem__ = spied  # type: ignore[method-assign]  # one place sees all tables
    try:
        yield
    finally:
        Table.__getitem__ = look  # type: ignore[method-assign]
