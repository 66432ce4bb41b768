"""Building blocks of both daemons' state machines: transition tables, and rules that act on a Step.

A table, which can be read, tested and drawn, maps every (state, event) pair to a Move: a rule, and the states that it
may lead to. A test asserts that no pair is missing, so even an unexpected event is handled deliberately.

A rule reads and modifies a private copy of the state, and emits actions in order:

    def joined(s: Step, fs: str) -> None:
        local = s.local(fs)
        local.usage = Usage.MOUNTING
        s.do(Answer(local.connection, 0, "OK"))

The state from which the step started is unchanged, so a state-space search can explore other branches from it, and a
test can compare the two.
"""

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Generic, TypeVar

from protocol.frozen import FrozenMap, copied

S = TypeVar("S", bound=Enum)
E = TypeVar("E", bound=Enum)
F = TypeVar("F", bound=Callable[..., object])
T = TypeVar("T")
A = TypeVar("A")
K = TypeVar("K")
V = TypeVar("V")


@dataclass(frozen=True, slots=True)
class Move(Generic[S, F]):
    """The transition for one (state, event) pair.

    Attributes:
        rule: the pure function that handles it. Its name appears in the drawing.
        to: every state that it may lead to.
    """

    rule: F
    to: tuple[S, ...]


@dataclass(frozen=True, slots=True)
class Row(Generic[S, F]):
    """The transitions for one event.

    Attributes:
        rule: the default rule, which leaves the state unchanged.
        others: the states that have a different transition.
    """

    rule: F
    others: Mapping[S, Move[S, F]] = field(default_factory=dict)


def to(rule: F, *states: S) -> Move[S, F]:
    """Return a Move with this rule and these possible next states."""
    return Move(rule, states)


class Table(Generic[S, E, F]):
    """A complete transition table over an enum of states and an enum of events.

    Args:
        name: title of the drawing.
        states: the enum of states.
        events: the enum of events.
        moves: a Move for every pair.

    Raises:
        ValueError: a pair is missing.
    """

    def __init__(self, name: str, states: type[S], events: type[E], moves: Mapping[tuple[S, E], Move[S, F]]) -> None:
        self.name = name
        self.states = states
        self.events = events
        missing = [f"({s.name}, {e.name})" for s in states for e in events if (s, e) not in moves]
        if missing:
            raise ValueError(f"{name}: undecided pairs: {', '.join(missing)}")
        self._moves: dict[tuple[S, E], Move[S, F]] = dict(moves)

    @classmethod
    def of(cls, name: str, states: type[S], rows: Mapping[E, "Row[S, F]"]) -> "Table[S, E, F]":
        """Build a table from rows: for each event, a default rule and the states that override it.

        Args:
            name: title of the drawing.
            states: the enum of states.
            rows: a row for every event.
        """
        moves = {(s, e): row.others.get(s) or Move(row.rule, ()) for e, row in rows.items() for s in states}
        return cls(name, states, type(next(iter(rows))), moves)

    def __getitem__(self, pair: tuple[S, E]) -> Move[S, F]:
        return self._moves[pair]

    def __iter__(self) -> Iterator[tuple[S, E, Move[S, F]]]:
        for (state, event), move in self._moves.items():
            yield state, event, move

    def markdown(self) -> str:
        """Render the table as Markdown: a row per state, a column per event, and "rule -> states" in each cell."""
        head = "| state \\ event | " + " | ".join(e.name for e in self.events) + " |"
        rows = [f"## {self.name}", "", head, "|" + " --- |" * (len(self.events) + 1)]
        for s in self.states:
            cells = []
            for e in self.events:
                move = self._moves[s, e]
                ends = ", ".join(t.name for t in move.to if t is not s)
                cells.append(move.rule.__name__.strip("_") + (f" → {ends}" if ends else ""))
            rows.append(f"| **{s.name}** | " + " | ".join(cells) + " |")
        return "\n".join(rows) + "\n"


class Step(Generic[T, A]):
    """One step of a state machine, in progress.

    Args:
        state: the state to start from.
        now: the time, in seconds.

    Attributes:
        state: the working copy.
        actions: the actions emitted so far.
    """

    def __init__(self, state: T, now: float) -> None:
        self.state = copied(state)
        self.now = now
        self.actions: list[A] = []
        self._own: dict[int, object] = {}

    def do(self, *actions: A) -> None:
        """Append actions, to be performed after those already emitted."""
        self.actions.extend(actions)

    def owned(self, items: FrozenMap[K, V], key: K, new: V) -> tuple[FrozenMap[K, V], V]:
        """Copy on write: return the updated map and a value for this key that this step may modify.

        Args:
            items: a map in the state.
            new: the initial value if the key is missing. It is copied.
        """
        value = items.get(key, new)
        if id(value) in self._own:
            return items, value
        value = copied(value)
        self._own[id(value)] = value  # keep a reference, or another object could reuse the id
        return items.put(key, value), value
