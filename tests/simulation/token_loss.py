"""A simulated cluster whose corosync needs time to notice a dead node, as the real one does.

Until then the survivors hear nothing, and their requests wait. A node that boots meanwhile ends the wait, and is in the
ring in which those requests are delivered.
"""

from libo2cb.engine.port import Configured, EngineUp
from protocol.frozen import replace
from tests.cluster.checked import InvariantViolation
from tests.cluster.dlm.checked import DlmCheckedCluster
from tests.cluster.reservations import Reservations

DETECTION = 22.0
"""A token of 10 s, and the consensus time that goes with it."""


class TokenLoss(Reservations, DlmCheckedCluster):
    """It fences by reservations, so that a fence's target keeps running."""

    def __init__(self, size, **options):
        super().__init__(size, **options)
        self.noticed_at = {}
        self.evictions = []
        self._waiting = set()
        self._sent_before = {}

    def _ocfs2_step(self, state, taken):
        told = [replace(it, detection=DETECTION) if isinstance(it, EngineUp | Configured) else it for it in taken]
        return super()._ocfs2_step(state, told)

    def power_off(self, number, **options):
        if self.nodes[number].power:
            self.noticed_at[number] = self.now + DETECTION
            self._sent_before = {key: len(port.queue) for key, port in self.engine.ports.items()}
        super().power_off(number, **options)

    def power_on(self, number, **options):
        if self.now < self.noticed_at.pop(number, 0) and number in self._waiting:
            raise InvariantViolation(f"invariant 24: an eviction ends corosync of the next boot of n{number}")
        self._waiting.discard(number)
        super().power_on(number, **options)

    def evict(self, number, target):
        self.evictions.append((number, target))
        if self.now < self.noticed_at.get(target, 0):
            self._waiting.add(target)
        super().evict(number, target)

    def choices(self):
        found = super().choices()
        if all(at <= self.now for at in self.noticed_at.values()):
            return found
        ready = {(str(k.node), k.listener, k.stream.value) for k, count in self._sent_before.items() if count > 0}
        return [choice for choice in found if choice[0] != "deliver" or choice[1:] in ready]

    def _deliver(self, *key):
        if key in self._sent_before:
            self._sent_before[key] -= 1
        super()._deliver(*key)

    def wakes(self):
        return [*super().wakes(), *self.noticed_at.values()]
