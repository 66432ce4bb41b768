"""Checks invariant 24 in a cluster in which only one node is harmed: no other is reset, fenced or evicted."""

from ocfs2_controld.core.actions import Evict, Reset, RunFence
from tests.cluster.alarms import Alarms
from tests.cluster.invariants import InvariantViolation


class OneVictim(Alarms):
    """A mixin, to be listed before a checked cluster."""

    victim = 0

    def is_survivor(self, node):
        return node.number != self.victim

    def go_on(self, number, daemon):
        """An expired timer comes before the unread messages, which is the worse order."""
        super().go_on(number, daemon)
        self.tick()

    def _ocfs2_act(self, node):
        match node.ocfs2_todo[0]:
            case Reset(why) if node.number != self.victim:
                raise InvariantViolation(f"invariant 24: n{node.number} is healthy, and resets itself: {why}")
            case RunFence(life) if life.node != self.victim:
                raise InvariantViolation(f"invariant 24: n{life.node} is healthy, and n{node.number} fences it")
            case Evict(target, why) if target != self.victim:
                raise InvariantViolation(f"invariant 24: n{target} is healthy, and n{node.number} evicts it: {why}")
        super()._ocfs2_act(node)
