"""Partial-order reduction (`Scenario.reduced`): finds the steps of a state that represent all of its steps.

Nothing here assumes a property of the controllers. The steps in question are always executed by the controllers under
test, in both orders where that matters. test_search.py compares the stable states with and without the reduction.

**Stale messages** (`stale_messages.py`) are left out of the key, and sending one counts as silent.

**Silent steps go first.** The next CPG event of an ocfs2_controld is *silent* if handling it changes no kernel, client
or fence, nothing that other nodes will read, and nothing that an invariant compares across nodes (whether a filesystem
runs here, and with which START). That step is then the only one tried in the state, provided that it commutes with
everything that this node could do or receive first:

- its own clients, timers and fences: both orders are tried, and must lead to the same state;
- each of its queued membership events, and after those any one membership that a network change could cause: both
  orders must leave the node in the same state, having sent the same messages.

The step commutes with the steps of other nodes, because they only append to queues. It commutes with the death of its
node or daemon, because what was read is lost with the reader. If the model can lose a node's final messages, the
message must be the reader's own; otherwise reading it would determine whether other nodes ever receive it. Each such
step shortens a queue, so no other step is postponed forever.

**Lagging nodes catch up one at a time.** Often several nodes have not yet read the latest view, each with events of an
older view queued before it, while only reading is possible and the network can no longer change. Until all have sent
their state exchange message for that view, no other message has any effect, and the order of the state exchange
messages does not matter. What each node does until then depends only on its own two queues, so the lowest node goes
first. Each node must be *calm*: in every interleaving of its two queues it changes no kernel, answers no client, starts
nothing (invariants compare starts across nodes), and only stops its own running groups. Every interleaving is executed
by the controllers. If any node is not calm, no step is omitted.
"""

from typing import TYPE_CHECKING

from libo2cb.engine.port import Delivered
from libo2cb.sandbox.engine.model import Key, ModelError, Stream
from protocol.group import Statement
from tests.cluster.simulated import OCFS2
from tests.search.canon import Part
from tests.search.scenario import Option, Scenario
from tests.search.states import Saved
from tests.search.steps import Steps

if TYPE_CHECKING:
    from collections.abc import Hashable

_CHANNEL, _MEMBERSHIP = (OCFS2, Stream.CHANNEL), (OCFS2, Stream.MEMBERSHIP)
_BESIDE = frozenset(("deliver", "off", "cut", "heal", "kill c", "kill o"))
"""Choices that are checked separately, only append to queues, or kill a daemon with everything that it has read."""


class Reduction:
    """Decides which steps need not be tried.

    Args:
        scenario: the searched configuration.
        steps: the step executor of the search.
    """

    def __init__(self, scenario: Scenario, steps: Steps) -> None:
        self._scenario, self._steps = scenario, steps
        self._cluster, self._states, self._canon = steps.cluster, steps.states, steps.canon
        # Results are cached by the ids of their inputs, which are kept alive.
        self._overtaking: dict[Hashable, bool] = {}
        self._calm: dict[Hashable, bool] = {}
        self._kept: list[object] = []

    def enough(self, saved: Saved, options: list[Option]) -> list[Option]:
        """Return the steps that represent all steps of a state; all of them if no reduction applies."""
        if len(options) == 1:
            return options
        silent = self._silent(saved, options)
        if silent is not None:
            return [silent]
        return self._of_one_behind(saved, options) or options

    # Silent steps.

    def _silent(self, saved: Saved, options: list[Option]) -> Option | None:
        for option in options:
            self._states.load(saved)
            if option.choice[0] != "deliver" or option.choice[2:] != _CHANNEL or not self._may_be_first(option):
                continue
            n = option.choice[1]
            own = [o for o in options if o.choice[1] == n and o.choice[0] not in _BESIDE]
            if any(o.choice[0] == "down" for o in own):
                continue  # what a daemon sends as it exits depends on what it has read
            if self._cluster.waits(int(n)):
                own.append(Option(("deadline", n), False))  # a network partition may cause this
            if (
                self._is_silent(saved, option)
                and all(self._commute(saved, option, o) for o in own)
                and self._overtakes(saved, option)
            ):
                return option
        return None

    def _may_be_first(self, option: Option) -> bool:
        """Whether reading this event here has no effect on other nodes."""
        n = int(option.choice[1])
        event = self._cluster.engine.ports[Key(n, *_CHANNEL)].queue[0].event
        foreign = isinstance(event, Delivered) and event.sender.node != n
        return n not in self._scenario.full and not (self._scenario.budget.unreceived and foreign)

    def _is_silent(self, saved: Saved, option: Option) -> bool:
        model, n = self._cluster, int(option.choice[1])
        self._states.load(saved)
        before = model.shown(n)
        if not self._steps.well(saved, option):
            return False
        return not model.externally_visible and not model.affects_nodes and model.shown(n) == before

    def _commute(self, saved: Saved, one: Option, other: Option) -> bool:
        """Whether two steps lead to the same state in either order."""
        first, second = self._after(saved, one, other), self._after(saved, other, one)
        return first is not None and first == second

    def _after(self, saved: Saved, one: Option, other: Option) -> tuple[int, ...] | None:
        """The state after two steps; None if the second is impossible after the first, or an invariant is violated."""
        if not self._steps.well(saved, one):
            return None
        if other.spends and other not in set(self._cluster.options()):
            return None
        try:
            if not self._steps.go_on(other) or not self._steps.clear_violation():
                return None
        except ModelError:  # the daemon has ended, and its port is gone
            return None
        return self._canon.key(self._states.save())

    def _overtakes(self, saved: Saved, option: Option) -> bool:
        """Whether a step commutes with every membership event that this node could receive before it."""
        self._states.load(saved)
        n, ports = int(option.choice[1]), self._cluster.engine.ports
        event = ports[Key(n, *_CHANNEL)].queue[0].event
        waiting = tuple([q.event for q in ports[Key(n, *_MEMBERSHIP)].queue])
        key = id(self._states.node(saved, n)), id(event), waiting
        known = self._overtaking.get(key)
        if known is None:
            self._kept.append(event)
            known = self._overtaking[key] = self._commutes_with_membership(saved, option, len(waiting))
        return known

    def _commutes_with_membership(self, saved: Saved, option: Option, waiting: int) -> bool:
        n = int(option.choice[1])
        reported = Option(("deliver", str(n), *_MEMBERSHIP))
        for _ in range(waiting):
            if not self._swap(saved, option, reported) or not self._steps.well(saved, reported):
                return False
            saved = self._states.save()
        self._states.load(saved)
        for event in list(self._cluster.possible_memberships(n)):
            self._states.load(saved)
            self._cluster.queue_membership(n, event)
            if not self._swap(self._states.save(), option, reported):
                return False
        return True

    def _swap(self, saved: Saved, one: Option, other: Option) -> bool:
        """Whether two steps of a node leave it in the same state in either order, and send the same messages."""
        one_first, output, then = self._both(saved, one, other)
        other_first, before, after = self._both(saved, other, one)
        return one_first is not None and (one_first, output, then) == (other_first, after, before)

    def _both(self, saved: Saved, one: Option, other: Option) -> tuple[object, list[Part], list[Part]]:
        """The node's state after two steps, and the messages sent in each; None if the steps are impossible."""
        messages: list[list[Part]] = []
        for i, option in enumerate((one, other)):
            try:
                taken = self._steps.take(saved, option) if i == 0 else self._steps.go_on(option)
            except ModelError:  # the daemon has ended, and its port is gone
                taken = False
            if not taken or not self._steps.clear_violation():
                return None, [], []
            messages.append([self._canon.part(x) for x in self._cluster.last_sent])
        node = self._states.node(self._states.save(), int(one.choice[1]))
        return self._canon.key([node]), messages[0], messages[1]

    # Lagging nodes.

    def _of_one_behind(self, saved: Saved, options: list[Option]) -> list[Option]:
        """The steps of one node that has not read the latest view, if they represent all steps."""
        if self._scenario.full or any(o.choice[0] != "deliver" for o in options):
            return []
        self._states.load(saved)
        up = [n for n, node in self._cluster.nodes.items() if node.power]
        behind = [n for n in up if self._cluster.is_behind(n)]
        if not behind or not all(self._is_calm(saved, n) for n in up):
            return []
        return [o for o in options if o.choice[1] == str(behind[0])]

    def _is_calm(self, saved: Saved, number: int) -> bool:
        """Whether a node only stops groups and sends its state exchange message until it has read the latest view."""
        self._states.load(saved)
        ports = [self._cluster.engine.ports[Key(number, OCFS2, x)] for x in Stream]
        key = (id(self._states.node(saved, number)), *[id(port) for port in ports])
        known = self._calm.get(key)
        if known is None:
            self._kept += ports
            known = self._calm[key] = self._stays_calm(saved, number)
        return known

    def _stays_calm(self, saved: Saved, number: int) -> bool:
        model, was_behind = self._cluster, self._cluster.is_behind(number)
        todo = [saved]
        while todo:
            saved = todo.pop()
            for stream in Stream:
                self._states.load(saved)
                if was_behind and not model.is_behind(number):
                    break
                if not model.engine.ports[Key(number, OCFS2, stream)].queue:
                    continue
                before = model.shown(number)
                if not self._steps.well(saved, Option(("deliver", str(number), OCFS2, stream))):
                    return False
                stopped = {(fs, False, started) for fs, _, started in before}
                only_stops = stopped.union(before).issuperset(model.shown(number))
                words = [word for output in model.last_sent for word in output.envelope.messages]
                speaks = words if not was_behind else [x for x in words if not isinstance(x, Statement)]
                if model.externally_visible or not only_stops or (model.affects_nodes and speaks):
                    return False
                todo.append(self._states.save())
        return True


__all__ = ["Reduction"]
