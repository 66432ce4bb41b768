"""Checks invariant 24 in a cluster in which only one node is harmed: no other is reset, fenced or evicted."""

from ocfs2_controld.core.actions import Evict, Reset, RunFence
from tests.cluster.alarms import Alarms
from tests.cluster.invariants import InvariantViolation


class OneVictim(Alarms):
    """A mixin, to be listed before a checked cluster."""

    victim = 0
    _also_lost = frozenset()
    _newest_at_return = None

    def is_survivor(self, node):
        return node.number not in {self.victim, *self._also_lost}

    def start_successor(self):
        """A daemon that is told to end during a blocking STOP exits late. systemd starts the next one at once."""
        for number, node in self.nodes.items():
            if self.is_survivor(node) and node.ocfs2 is None:
                self.start_ocfs2(number)
                return True
        return False

    def go_on(self, number, daemon):
        """An expired timer comes before the unread messages, which is the worse order."""
        super().go_on(number, daemon)
        self.tick()

    def _ocfs2_step(self, state, taken):
        after, actions = super()._ocfs2_step(state, taken)
        for it in after.channel.statements.values():
            if it.life.node == self.victim and it.doubt and it.table is not None:
                self._newest_at_return = it.table.newest
        return after, actions

    def _ocfs2_act(self, node):
        match node.ocfs2_todo[0]:
            case Reset(why):
                self._check_harm(node.number, node, f"resets itself: {why}")
            case RunFence(life):
                self._check_harm(life.node, node, f"n{node.number} fences it")
            case Evict(target, why):
                self._check_harm(target, node, f"n{node.number} evicts it: {why}")
        super()._ocfs2_act(node)

    def _check_harm(self, number, actor, harm):
        """Reason 6 to lose a node applies if the victim returns from a pause while the others' daemons restart.

        The last of those daemons may start one state exchange later, when the others have adopted the victim's table.
        """
        if not self.is_survivor(self.nodes[number]):
            return
        if self.is_stalled(self.nodes[number]):
            self._also_lost |= {number}
            return
        statements = actor.ocfs2.channel.statements.values()
        victim_is_back = any(it.life.node == self.victim and it.doubt for it in statements)
        newest = {it.table.newest for it in statements if it.table is not None}
        is_adopted = newest == {self._newest_at_return}
        if not ((victim_is_back or is_adopted) and self._has_met_only_outdated_tables(self.life(number), actor)):
            raise InvariantViolation(f"invariant 24: n{number} is healthy, and {harm}")
        self._also_lost |= {number}
