"""Test histories for the checkers: some violate each invariant, and some satisfy all."""

from tests.invariants.scenarios import clients, lifecycle, lockspaces, ordering, passing, recovery, safety
from tests.invariants.scenarios.cluster import Scenario, ScenarioFactory

KEEPS = (*passing.KEEPS, *lockspaces.KEEPS)
BREAKS: dict[int, tuple[ScenarioFactory, ...]] = {
    **ordering.BREAKS,
    **recovery.BREAKS,
    **safety.BREAKS,
    **clients.BREAKS,
    **lifecycle.BREAKS,
}
"""For each invariant, the scenarios that violate it."""
BREAKS |= {invariant: (*BREAKS.get(invariant, ()), *scenarios) for invariant, scenarios in lockspaces.BREAKS.items()}

__all__ = ["BREAKS", "KEEPS", "Scenario", "ScenarioFactory"]
