"""The invariant checks of a search: those of tests/cluster/invariants.py, and those that need only one state.

A search moves back and forth between states, so any history must be part of the state, and is kept minimal (`forget`).
"""

from collections.abc import Callable
from typing import Any

from libo2cb.events import Event, Log
from libo2cb.sandbox.engine.model import Key, Stream
from protocol.identity import Life
from tests.cluster.invariants import InvariantCluster, InvariantViolation
from tests.cluster.simulated import O2CB, OCFS2, SimNode, uuid
from tests.invariants import predicates

FS = "F"


class CheckedModel(InvariantCluster):
    """The simulated cluster with the checks that apply to each state."""

    filesystems = FS

    def power_on(self, number: int, *, singleton: bool = False) -> None:
        self.addresses = {x: a for x, a in self.addresses.items() if x.node != number}
        super().power_on(number, singleton=singleton)

    def forget(self, may_be_asked: Callable[[Life], bool]) -> None:
        """Drop boots that have ended, and STARTs that can no longer be referred to."""
        living = {x.life for x in self.nodes.values()}
        self.recovered = {x for x in self.recovered if x[2] in living}
        self.made = {x: s for x, s in self.made.items() if x[0] in living and may_be_asked(x[0])}
        self.falsely_fenced &= living

    def _note(self, node: SimNode, daemon: str, entry: Log) -> None:
        is_needless = entry.event is Event.INTERLOCK_REFUSED and not self.scenario.interlock_acts
        if entry.event is Event.VIOLATION or is_needless:
            raise InvariantViolation(f"{daemon} of n{node.number}: {entry.event}: {dict(entry.fields)}")
        super()._note(node, daemon, entry)

    def _check_eviction(self, node: SimNode, target: int) -> None:
        if node.ocfs2 is not None and not node.ocfs2.has_quorum:
            raise InvariantViolation(f"invariant 6: n{node.number} evicts n{target} without quorum")
        super()._check_eviction(node, target)

    def check_invariants(self) -> None:
        """Check the invariants of the current state."""
        super().check_invariants()
        self._check_tables()
        for node in self.nodes.values():
            self._check_running(node)
            for region, name in node.kernel.links:
                self._check_link(node, region, name)

    def _check_running(self, node: SimNode) -> None:
        """Invariant 6: a daemon that was notified of a failure or of lost quorum has stopped the affected groups."""
        state = node.ocfs2
        if state is None or node.ocfs2_todo or node.ocfs2_inbox:
            return
        local = state.local(uuid(FS))
        if local.running and not (state.engine.up and (state.engine.quorate or self.may_run_without_quorum(node))):
            raise InvariantViolation(
                f"invariant 6: the group runs on n{node.number}, which knows that it has no quorum"
            )

    def _check_link(self, node: SimNode, region: str, name: str) -> None:
        standing, state = node.kernel.node(name), node.ocfs2
        if standing is None or (wrong := predicates.unfit(node, standing)):
            raise InvariantViolation(f"invariant 2: n{node.number} links {name}, which {wrong}")
        if state is None:
            return
        life = state.local(region).links.get(standing.number)
        if life is not None and self.addresses.get(life, standing.address) != standing.address:
            raise InvariantViolation(
                f"invariant 4: n{node.number} links {life} at {standing.address}, not at {self.addresses[life]}"
            )

    def _check_tables(self) -> None:
        """Nodes that have received the same membership changes and messages have equal tables."""
        seen: dict[tuple[object, ...], tuple[int, Any]] = {}
        for n, node in self.nodes.items():
            state, port = node.ocfs2, self.engine.ports.get(Key(n, OCFS2, Stream.CHANNEL))
            if state is None or port is None or state.channel.change is None:
                continue
            if self.engine.engines[n].ring != state.channel.ring:
                continue
            key = state.channel.change, len(port.queue)
            other = seen.setdefault(key, (n, state.table))
            if other[1] != state.table:
                raise InvariantViolation(
                    f"invariant 10: the tables of n{other[0]} and n{n} differ after the same messages"
                )


__all__ = ["FS", "O2CB", "OCFS2", "CheckedModel", "InvariantViolation"]
