"""The results of checkers, and how they are run: after every fact, or over a whole history."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import ClassVar

from tests.invariants.cluster_state import ClusterState
from tests.invariants.history import Fact, History, Source

Key = tuple[Source, str]
Handler = Callable[[Fact], Iterator["Violation | Doubt"]]


@dataclass(frozen=True, slots=True)
class Violation:
    """A violation of an invariant.

    Attributes:
        invariant: the invariant's number.
        trace: `order` of the facts that show it, ascending.
        sentence: a description of the violation.
    """

    invariant: int
    trace: tuple[int, ...]
    sentence: str


@dataclass(frozen=True, slots=True)
class Doubt:
    """A possible violation that depends on a line which another daemon has not logged.

    B is killed after it stopped F but before it logged that; A, which has B's answer, starts F. That is no violation.
    So it counts only if the same run of B logs something later (lines come in order, so none is missing before it), or
    is still up when the cluster has settled.

    Attributes:
        violation: the violation, if the line was not simply lost.
        node: name of the node whose line it depends on.
        daemon: which of its daemons.
    """

    violation: Violation
    node: str
    daemon: str


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result for one invariant over one history."""

    invariant: int
    title: str
    violations: tuple[Violation, ...]

    @property
    def kept(self) -> bool:
        """Whether the invariant holds."""
        return not self.violations


class Rule(ABC):
    """The checker of one invariant, fact by fact.

    A handler is called with the cluster as it is *before* the fact. It may keep state in the rule itself.
    """

    invariant: ClassVar[int]
    title: ClassVar[str]

    def __init__(self, state: ClusterState) -> None:
        self.cluster = state

    @abstractmethod
    def handlers(self) -> Mapping[Key, Handler]:
        """The kinds of facts that it handles, each with its handler."""

    def at_rest(self) -> Iterator[Violation]:
        """Check what must hold once the cluster has settled."""
        return iter(())

    def doubt(self, node: str, daemon: str, sentence: str, *trace: int) -> Doubt:
        """Report a violation, unless a log line of that daemon was lost."""
        return Doubt(self.violation(sentence, *trace), node, daemon)

    def violation(self, sentence: str, *trace: int) -> Violation:
        """A violation of this invariant. Negative positions, which were not recorded, are left out."""
        return Violation(self.invariant, tuple(sorted({order for order in trace if order >= 0})), sentence)


@dataclass(slots=True)
class Checker:
    """Runs checkers fact by fact, as the simulation does after each step.

    Attributes:
        rules: the checkers' classes.
        owner: the uid that counts as root.
    """

    rules: Iterable[type[Rule]]
    owner: int = 0
    cluster: ClusterState = field(init=False)
    _bench: list[Rule] = field(init=False)
    _hearings: dict[Key, list[Handler]] = field(init=False)
    _doubts: dict[tuple[str, str], list[tuple[int, Violation]]] = field(init=False, default_factory=dict)

    def __post_init__(self) -> None:
        self.cluster = ClusterState(self.owner)
        self._bench = [rule(self.cluster) for rule in self.rules]
        self._hearings = {}
        for rule in self._bench:
            for key, handler in rule.handlers().items():
                self._hearings.setdefault(key, []).append(handler)

    def feed(self, fact: Fact) -> list[Violation]:
        """Process the next fact, and return the violations that it completes.

        Raises:
            ValueError: a field of the fact does not fit its kind.
        """
        found: list[Violation] = []
        if self.cluster.silenced(fact):
            return found
        for handler in self._hearings.get((fact.source, fact.kind), ()):
            for logged in handler(fact):
                if isinstance(logged, Violation):
                    found.append(logged)
                else:
                    since = self._incarnation(logged.node, logged.daemon)
                    self._doubts.setdefault((logged.node, logged.daemon), []).append((since, logged.violation))
        self.cluster.apply(fact)
        if self._doubts and fact.source is Source.DAEMON and fact.node is not None:
            found.extend(self._settled((fact.node, fact.daemon)))
        return found

    def finish(self, at_rest: bool) -> list[Violation]:
        """End the history. What must hold eventually is checked only if the cluster has settled."""
        if not at_rest:
            return []
        found = [violation for whose in list(self._doubts) for violation in self._settled(whose)]
        return found + [violation for rule in self._bench for violation in rule.at_rest()]

    def _incarnation(self, node: str, daemon: str) -> int:
        """The position at which the daemon's current run began; negative if it is not running."""
        it = self.cluster.node(node).daemon_up(daemon)
        return it.order if it else -1

    def _settled(self, whose: tuple[str, str]) -> Iterator[Violation]:
        now = self._incarnation(*whose)
        return iter([violation for since, violation in self._doubts.pop(whose, ()) if since == now >= 0])


def violations_of(rule: type[Rule], history: History) -> Iterator[Violation]:
    """All violations of one invariant in a history."""
    checker = Checker((rule,), history.owner)
    for fact in history:
        yield from checker.feed(fact)
    yield from checker.finish(history.at_rest)
