"""Daemons that get only the ticks that they have asked for, as in the real event loop.

The other clusters give every tick to every daemon, which hides a missing timer.
"""

from o2cb_controld import events as o2ev
from o2cb_controld.changes import RETRY_SECONDS
from o2cb_controld.state import Phase
from ocfs2_controld import timers
from ocfs2_controld.core import events as ev
from tests.cluster.simulated import O2CB, OCFS2, SimulatedCluster


class Alarms(SimulatedCluster):
    """A mixin, to be listed before a checked cluster."""

    def __init__(self, *args, **options):
        super().__init__(*args, **options)
        self._asked = {}
        self._stepped_at = {}
        self._pinned = {}
        self._ticked_at = {}

    def _wakes_of_daemons(self):
        return [at for n, daemon, at in self._alarms() if daemon == OCFS2 or not self._retries_in_vain(n)]

    def _retries_in_vain(self, number):
        """Whether o2cb_controld has found its entries pinned, and neither it nor its kernel has changed since.

        It retries every second, for minutes, which would take a third of a run. Time skips to the next other event.
        """
        node, (state, kernel) = self.nodes[number], self._pinned.get(number, (None, None))
        return node.o2cb is state and node.kernel is kernel

    def _tick_o2cb(self, number):
        node = self.nodes[number]
        before = node.kernel
        self.o2cb(number, o2ev.Tick())
        if (state := node.o2cb) is not None and node.kernel == before and not state.requests:
            slots = state.slots.values()
            if slots and all(
                slot.phase is Phase.PINNED and slot.retry_at >= self.now + RETRY_SECONDS for slot in slots
            ):
                self._pinned[number] = state, node.kernel

    def _alarms(self):
        """The timer of each daemon."""
        for number, node in self.nodes.items():
            if node.o2cb is not None and O2CB not in node.paused and node.o2cb.wake_at is not None:
                yield number, O2CB, node.o2cb.wake_at
            if node.ocfs2 is not None and OCFS2 not in node.paused:
                if self._asked.get(number, (None,))[0] is not node.ocfs2:
                    self._asked[number] = node.ocfs2, self._next_wake(node.ocfs2, self._stepped_at[number])
                if (at := self._asked[number][1]) is not None:
                    yield number, OCFS2, at

    def _next_wake(self, state, now):
        return timers.next_wake(state, now)

    def _ocfs2_step(self, state, taken):
        self._stepped_at[self._number_of(state)] = self.now
        return super()._ocfs2_step(state, taken)

    def _number_of(self, state):
        return next(number for number, node in self.nodes.items() if node.ocfs2 is state)

    def tick(self):
        for number, daemon, at in list(self._alarms()):
            if at <= self.now and daemon == O2CB:
                self._tick_o2cb(number)
            elif at <= self.now:
                self._ticked_at[number] = self.now
                self.ocfs2(number, ev.Tick())

    def _has_taken_tick(self, node):
        return self._ticked_at.get(node.number) == self.now and super()._has_taken_tick(node)
