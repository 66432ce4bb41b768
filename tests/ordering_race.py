"""`python -m tests.ordering_race`: the race between node removal and recovery, without the queue and with it.

Node n2 dies while n1 has filesystem F mounted with it; then n2 returns at another address and mounts F again. Both runs
use the real ocfs2_controld. In the first, o2cb_controld is a model of the daemon of 2007: it compares each membership
with the one before, tries each change once, logs the kernel's error, and forgets it. In the second it is the real one.
The simulation's checkers examine both; in the first run they report violations without stopping it.
"""

import sys
from dataclasses import dataclass
from errno import errorcode
from pathlib import Path
from typing import Final

from libo2cb.engine.port import Configured, ConfiguredNode, EngineUp, Members
from libo2cb.events import Log
from o2cb_controld import actions as do
from o2cb_controld import events as ev
from protocol.identity import NodeIdentity
from tests.cluster.checked import InvariantViolation
from tests.cluster.simulated import PORT, SimNode, SimulatedCluster
from tests.transcripts.cluster_commands import Interpreter
from tests.transcripts.cluster_output import TranscriptCluster, tree

EXPECTED: Final = Path(__file__).parent / "transcripts" / "ordering_race.txt"
RETURNED: Final = "10.0.0.99"
SCENARIO: Final = f"""\
# n1 and n2 have F mounted; n3 is up. n2 dies. ocfs2_controld is notified first: STOP.
hold n1 o2cb.membership
hold n3 o2cb.membership
fail n2
# Now o2cb_controld is told to remove n2. On n1 a link still pins it.
release n1 o2cb.membership
release n3 o2cb.membership
# The fence of n2 is verified: START, and the link goes.
fenced n2
show tree
# n2 is back with another address, and mounts F.
back n2 {RETURNED}
mount n2 F
show tree
"""
"""The events of both runs. A line with "#" is a comment."""
MEANING: Final = {
    "invariant 1": "a removal is tried under a link",
    "invariant 4": "a link is made to an address that the node's life does not have",
}
"""The invariants that this scenario is expected to violate. Any other violation ends it."""
NAIVE: Final = "Without the queue: one try, EBUSY, forgotten"
REAL: Final = "With the queue: the o2cb_controld of this project"


@dataclass
class Ancestor:
    """o2cb_controld of 2007, as far as this scenario needs it: the difference of two snapshots, tried once.

    It had no locks, and any process could link a node. So here a LOCK is granted without a check.

    Attributes:
        local: this node's number.
        configured: the engine's configuration.
        known: members of the snapshot before.
    """

    local: int = 0
    configured: tuple[ConfiguredNode, ...] = ()
    known: frozenset[int] = frozenset()

    def step(self, event: ev.ControllerEvent) -> list[do.Action]:
        """Return the actions. The kernel's answers are ignored."""
        match event:
            case EngineUp(cluster, local, nodes):
                self.local, self.configured = local, nodes
                return [do.MakeCluster(cluster)]
            case Configured(nodes):
                self.configured = nodes
            case Members(members=members):
                gone, new = self.known - {*members}, {*members} - self.known
                self.known = frozenset(members)
                nodes = self.configured
                removals = [do.RemoveNode(n.number, n.name) for n in nodes if n.number in gone]
                additions = [do.MakeNode(self._identity(n), n.number == self.local) for n in nodes if n.number in new]
                return [*removals, *additions]
            case ev.LockRequested(connection, request, identity):
                return [do.Grant(connection, request, identity.number)]
            case _:
                pass
        return []

    def _identity(self, n: ConfiguredNode) -> NodeIdentity:
        return NodeIdentity(n.number, n.address, PORT, n.name)


class OldCluster(TranscriptCluster):
    """A cluster with the old daemon on each node. Violations are recorded, and the scenario continues.

    Attributes:
        ancestors: by node number.
        violations: the violations, in order.
    """

    def __init__(self, size: int, **options: object) -> None:
        self.ancestors: dict[int, Ancestor] = {}
        self.violations: list[str] = []
        super().__init__(size, **options)

    def start_o2cb(self, number: int) -> None:
        """Start the old daemon. The real controller keeps its initial state, and is never stepped."""
        self.ancestors[number] = Ancestor()
        super().start_o2cb(number)

    def o2cb(self, number: int, event: ev.ControllerEvent) -> None:
        """One step of the ancestor."""
        node = self.nodes[number]
        if isinstance(event, ev.CallFailed):
            # libo2cb's text for any unexpected errno, and the last trace of the change.
            text = f"internal failure ({errorcode[event.errno]}) with n{event.number}; nothing further is done"
            self.lines.append(f"n{number} o2cb: {text}")
        node.o2cb_todo.extend(self.ancestors[number].step(event))
        while node.o2cb_todo:
            self._o2cb_act(node)

    def _o2cb_act(self, node: SimNode) -> None:
        try:
            super()._o2cb_act(node)
        except InvariantViolation as broken:
            self._write_down(broken)
            SimulatedCluster._o2cb_act(self, node)  # the check comes before the action

    def _note(self, node: SimNode, daemon: str, entry: Log) -> None:
        try:
            super()._note(node, daemon, entry)
        except InvariantViolation as broken:
            self._write_down(broken)

    def check_invariants(self) -> None:
        """Check the state. A violation that an action caused persists, and is recorded once."""
        try:
            super().check_invariants()
        except InvariantViolation as broken:
            if not any(violation.startswith(f"{str(broken).partition(':')[0]} (") for violation in self.violations):
                self._write_down(broken)

    def _write_down(self, broken: InvariantViolation) -> None:
        invariant = str(broken).partition(":")[0]
        if invariant not in MEANING:
            raise broken
        self.violations.append(f"{invariant} ({MEANING[invariant]})")
        self.lines.append(f"VIOLATED: {self.violations[-1]}")


class OldInterpreter(Interpreter):
    """A transcript of such a cluster."""

    def _do_cluster(self, words: list[str]) -> None:
        self.cluster_ = OldCluster(int(words[0]), **self.options)
        self._apply_settings()


@dataclass(frozen=True, slots=True)
class Played:
    """The result of the scenario.

    Attributes:
        lines: the transcript.
        standing: the address at which n1's kernel has n2; None when it has no such node.
        linked: whether n1's kernel links n2 in F.
        violations: the violated invariants.
    """

    lines: tuple[str, ...]
    standing: str | None
    linked: bool
    violations: tuple[str, ...]


def play(scenario: Interpreter) -> Played:
    """Run the scenario on a new cluster."""
    scenario.command("running 3 F n1 n2")
    lines: list[str] = []
    for line in SCENARIO.splitlines():
        if line.startswith("#"):
            lines += ["", line]
            continue
        scenario.command(line)
        lines += [f"> {line}", *(f"  {each}" for each in scenario.cluster.lines)]
        scenario.cluster.lines.clear()
    cluster, here = scenario.cluster, scenario.cluster.nodes[1]
    node = here.kernel.node("n2")
    violations = tuple(cluster.violations) if isinstance(cluster, OldCluster) else ()
    if not isinstance(cluster, OldCluster):
        cluster.check_end()
    lines += ["", "In the end n1 has:  " + tree(here)]
    linked = bool(here.kernel.linked("n2"))
    return Played(tuple(lines[1:]), None if node is None else node.address, linked, violations)


def text() -> str:
    """Both transcripts, one after the other."""
    parts: list[str] = []
    for title, scenario in ((NAIVE, OldInterpreter()), (REAL, Interpreter())):
        played = play(scenario)
        invariants = "; ".join(played.violations) or "none"
        parts += [f"== {title} ==", "", *played.lines, f"Invariants violated:  {invariants}", ""]
    return "\n".join(parts)


if __name__ == "__main__":
    sys.stdout.write(text())
