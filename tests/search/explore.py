"""Searches breadth first from a scenario's initial state, then backwards from the stable states to check liveness."""

import contextlib
import gc
import time
from array import array
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import count

from libo2cb.engine.port import Delivered
from libo2cb.sandbox.engine.model import Key, Stream
from tests.cluster.simulated import Choice
from tests.search.checks import InvariantViolation
from tests.search.fencing import model_of
from tests.search.model import SearchModel
from tests.search.reduce import Reduction
from tests.search.scenario import Option, Scenario
from tests.search.stale_messages import SentMessage
from tests.search.states import Saved
from tests.search.steps import Steps


@dataclass(frozen=True)
class Finding:
    """A violated invariant, or a state that cannot reach a stable state, and the path to it."""

    invariant: str
    path: tuple[Option, ...]


@dataclass
class Result:
    """What a search found.

    Attributes:
        scenario: the searched configuration.
        states: the number of states.
        steps: the number of transitions.
        closed: no limit was hit, so all states were visited.
        seconds: the CPU time used.
        findings: one for each violated invariant.
        rests: the keys of the stable states.
    """

    scenario: Scenario
    states: int
    steps: int
    closed: bool
    seconds: float
    findings: list[Finding]
    rests: int
    endings: frozenset[tuple[object, ...]]


def search(scenario: Scenario, most: int = 1_000_000, seconds: float = 1e9, *, first_only: bool = False) -> Result:
    """Search the states of a scenario.

    Args:
        scenario: the configuration to search.
        most: the maximum number of states.
        seconds: the time limit.
        first_only: stop at the first violation.
    """
    return _Search(scenario, most, seconds, first_only).go()


class _Search:
    def __init__(self, scenario: Scenario, most: int, seconds: float, first_only: bool) -> None:
        self.scenario = scenario
        self.most = most
        self.end = time.monotonic() + seconds
        self.began = time.process_time()
        self.first_only = first_only
        self.make = Steps(scenario)
        self.cluster, self.canon, self.states = self.make.cluster, self.make.canon, self.make.states
        self.reduction = Reduction(scenario, self.make) if scenario.reduced else None
        self.seen: dict[tuple[int, ...], int] = {}
        self.parent = array("i")
        self.by: list[Option] = []
        self.options: dict[Option, Option] = {}
        self.rest = bytearray()
        self.queue: deque[tuple[int, Saved]] = deque()
        self.tail, self.head = array("i"), array("i")
        self.invariants: dict[str, Finding] = {}
        self.endings: set[tuple[object, ...]] = set()
        self.closed = True

    def go(self) -> Result:
        """Search with the cycle collector off: there are no cycles, and it would scan all states repeatedly."""
        collects = gc.isenabled()
        gc.disable()
        try:
            return self._go()
        finally:
            if collects:
                gc.enable()

    def _go(self) -> Result:
        self._arrive(-1, Option(("begin", "0"), False))
        while self.queue:
            index, saved = self.queue.popleft()
            for option in self._expand(saved):
                if self.invariants and self.first_only:
                    self.queue.clear()
                    break
                j = self._arrive(index, option)
                if j is not None and option.progress:
                    self.tail.append(index)
                    self.head.append(j)
            if time.monotonic() > self.end and self.queue:
                self.closed = False
                self.queue.clear()
        if self.closed and not (self.invariants and self.first_only):
            self._live()
        took = time.process_time() - self.began
        findings = list(self.invariants.values())
        return Result(
            self.scenario,
            len(self.seen),
            self.make.count,
            self.closed,
            took,
            findings,
            sum(self.rest),
            frozenset(self.endings),
        )

    def _expand(self, saved: Saved) -> Iterator[Option]:
        """Take each step from a state in turn, and yield with the model in the resulting state."""
        model = self.cluster
        self.states.load(saved)
        every = list(model.options())
        fusable = {o for o in every if model.fusable(o.choice)}
        options = self.reduction.enough(saved, every) if self.reduction else every
        for option in options:
            if self.make.take(saved, option):
                yield option
            # Where one step represents all others, its daemon may equally be killed before or after it.
            for calls in count(1) if len(options) == len(every) and option in fusable else ():
                fused = Option(("killed", str(calls), *option.choice), False, option.spends)
                if not self.make.take(saved, fused):
                    break
                yield fused

    def _arrive(self, index: int, option: Option) -> int | None:
        """Number the current state. Return None if it violates an invariant or exceeds the limit."""
        bad = self.make.bad
        if bad is not None:
            self.make.clear_violation()
            self._broken(bad, index, option)
            return None
        saved = self.states.save()
        key = self.canon.key(saved)
        known = self.seen.get(key)
        if known is not None:
            return known
        if len(self.seen) >= self.most:
            self.closed = False
            return None
        try:
            self.cluster.check_invariants()
        except InvariantViolation as e:
            self._broken(str(e), index, option)
            return None
        number = self.seen[key] = len(self.seen)
        self.parent.append(index)
        self.by.append(self.options.setdefault(option, option))
        rest = self.cluster.at_rest()
        self.rest.append(rest)
        if rest:
            self.endings.add(_ending(self.cluster))
        self.queue.append((number, saved))
        return number

    def _broken(self, bad: str, index: int, option: Option) -> None:
        self.invariants.setdefault(bad.translate(_NO_DIGITS), Finding(bad, (*self._path(index), option)))

    def _path(self, index: int) -> tuple[Option, ...]:
        found = []
        while index > 0:
            found.append(self.by[index])
            index = self.parent[index]
        return tuple(reversed(found))

    def _live(self) -> None:
        """Check that every state reaches a stable state without a further fault, and report the first that does not."""
        back: list[list[int]] = [[] for _ in self.rest]
        for a, b in zip(self.tail, self.head, strict=True):
            back[b].append(a)
        live = bytearray(self.rest)
        stack = [i for i, r in enumerate(live) if r]
        while stack:
            for a in back[stack.pop()]:
                if not live[a]:
                    live[a] = 1
                    stack.append(a)
        stuck = [i for i, x in enumerate(live) if not x]
        if stuck:
            invariant = f"invariant 3: {len(stuck)} states cannot reach a stable state"
            self.invariants[invariant] = Finding(invariant, self._path(stuck[0]))


# The same violation with other nodes or names is a duplicate.
_NO_DIGITS = str.maketrans("", "", "0123456789")


def _ending(model: SearchModel) -> tuple[object, ...]:
    """The externally visible part of a stable state: the machines, without the daemons' internals."""
    return tuple(
        (n.power, n.boots, n.kernel.regions, n.kernel.links, tuple(n.mounts), model.engine.engines[n.number].members)
        for n in model.nodes.values()
    )


def trace_of(scenario: Scenario, finding: Finding) -> Iterator[str]:
    """The trace of a finding, step by step, with the daemons' actions."""
    model = model_of(scenario)
    lines: list[str] = []
    model.narrate = lines.append
    for option in finding.path:
        yield _name(model, option.choice)
        with contextlib.suppress(InvariantViolation):
            model.take(option)
            model.check_invariants()
        yield from (f"      {x}" for x in lines)
        lines.clear()
    yield f"=> {finding.invariant}"


def _name(model: SearchModel, choice: Choice) -> str:
    match choice:
        case ("killed", k, *rest):
            return f"{_name(model, tuple(rest))}, and the daemon is killed after {k} calls of that step"
        case ("deliver", n, listener, stream):
            event = model.engine.ports[Key(int(n), listener, Stream(stream))].queue[0].event
            payload: object = event.payload if isinstance(event, Delivered) else None
            if isinstance(event, Delivered) and isinstance(payload, SentMessage):
                words = ", ".join(type(w).__name__ for w in payload.envelope.messages)
                return f"n{n} {listener} reads n{event.sender.node}'s {words}"
            return f"n{n} {listener} receives {event}"
        case (what, n, *rest):
            return f"n{n} {what} {' '.join(rest)}".rstrip()
    return " ".join(choice)


__all__ = ["Finding", "Result", "search", "trace_of"]
