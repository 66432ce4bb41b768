"""The results of checkers, and how they are run: after every fact, or over a whole history."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import ClassVar

from tests.invariants.history import Fact, History, Source
from tests.invariants.world import World

Key = tuple[Source, str]
Hearing = Callable[[Fact], Iterator["Breach | Doubt"]]


@dataclass(frozen=True, slots=True)
class Breach:
    """A violation of an invariant.

    Attributes:
        invariant: the invariant's number.
        story: `order` of the facts that show it, ascending.
        sentence: a description of the violation.
    """

    invariant: int
    story: tuple[int, ...]
    sentence: str


@dataclass(frozen=True, slots=True)
class Doubt:
    """A possible violation that depends on a line which another daemon has not logged.

    B is killed after it stopped F but before it logged that; A, which has B's answer, starts F. That is no violation.
    So it counts only if the same run of B logs something later (lines come in order, so none is missing before it), or
    is still up when the cluster has settled.

    Attributes:
        breach: the violation, if the line was not simply lost.
        node: name of the node whose line it depends on.
        daemon: which of its daemons.
    """

    breach: Breach
    node: str
    daemon: str


@dataclass(frozen=True, slots=True)
class Verdict:
    """The result for one invariant over one history."""

    invariant: int
    title: str
    breaches: tuple[Breach, ...]

    @property
    def kept(self) -> bool:
        """Whether the invariant holds."""
        return not self.breaches


class Rule(ABC):
    """The checker of one invariant, fact by fact.

    A handler is called with the world as it is *before* the fact. It may keep state in the rule itself.
    """

    invariant: ClassVar[int]
    title: ClassVar[str]

    def __init__(self, world: World) -> None:
        self.world = world

    @abstractmethod
    def hears(self) -> Mapping[Key, Hearing]:
        """The kinds of facts that it handles, each with its handler."""

    def at_rest(self) -> Iterator[Breach]:
        """Check what must hold once the cluster has settled."""
        return iter(())

    def doubt(self, node: str, daemon: str, sentence: str, *story: int) -> Doubt:
        """Report a violation, unless a log line of that daemon was lost."""
        return Doubt(self.breach(sentence, *story), node, daemon)

    def breach(self, sentence: str, *story: int) -> Breach:
        """A violation of this invariant. Negative positions, which were not recorded, are left out."""
        return Breach(self.invariant, tuple(sorted({order for order in story if order >= 0})), sentence)


@dataclass(slots=True)
class Judge:
    """Runs checkers fact by fact, as the simulation does after each step.

    Attributes:
        rules: the checkers' classes.
        owner: the uid that counts as root.
    """

    rules: Iterable[type[Rule]]
    owner: int = 0
    world: World = field(init=False)
    _bench: list[Rule] = field(init=False)
    _hearings: dict[Key, list[Hearing]] = field(init=False)
    _doubts: dict[tuple[str, str], list[tuple[int, Breach]]] = field(init=False, default_factory=dict)

    def __post_init__(self) -> None:
        self.world = World(self.owner)
        self._bench = [rule(self.world) for rule in self.rules]
        self._hearings = {}
        for rule in self._bench:
            for key, hearing in rule.hears().items():
                self._hearings.setdefault(key, []).append(hearing)

    def feed(self, fact: Fact) -> list[Breach]:
        """Process the next fact, and return the violations that it completes.

        Raises:
            ValueError: a field of the fact does not fit its kind.
        """
        found: list[Breach] = []
        if self.world.silenced(fact):
            return found
        for hearing in self._hearings.get((fact.source, fact.kind), ()):
            for said in hearing(fact):
                if isinstance(said, Breach):
                    found.append(said)
                else:
                    since = self._incarnation(said.node, said.daemon)
                    self._doubts.setdefault((said.node, said.daemon), []).append((since, said.breach))
        self.world.apply(fact)
        if self._doubts and fact.source is Source.DAEMON and fact.node is not None:
            found.extend(self._settled((fact.node, fact.daemon)))
        return found

    def finish(self, at_rest: bool) -> list[Breach]:
        """End the history. What must hold eventually is checked only if the cluster has settled."""
        if not at_rest:
            return []
        found = [breach for whose in list(self._doubts) for breach in self._settled(whose)]
        return found + [breach for rule in self._bench for breach in rule.at_rest()]

    def _incarnation(self, node: str, daemon: str) -> int:
        """The position at which the daemon's current run began; negative if it is not running."""
        it = self.world.node(node).daemon_up(daemon)
        return it.order if it else -1

    def _settled(self, whose: tuple[str, str]) -> Iterator[Breach]:
        now = self._incarnation(*whose)
        return iter([breach for since, breach in self._doubts.pop(whose, ()) if since == now >= 0])


def judged(rule: type[Rule], history: History) -> Iterator[Breach]:
    """All violations of one invariant in a history."""
    judge = Judge((rule,), history.owner)
    for fact in history:
        yield from judge.feed(fact)
    yield from judge.finish(history.at_rest)
