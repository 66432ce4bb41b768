"""The searched model in which corosync restarts with a new address for its node, and systemd runs the daemons.

A new node id takes the same decisions, but the model's nodes cannot change theirs.
"""

from collections.abc import Iterator

from libo2cb.sandbox.engine.model import Activity
from o2cb_controld import actions as o2do
from o2cb_controld import events as o2ev
from o2cb_controld.state import Move
from ocfs2_controld.core import actions as ocdo
from tests.cluster.simulated import Choice, SimNode
from tests.search.checks import InvariantViolation
from tests.search.dlm import DlmSearchModel
from tests.search.scenario import Option


class MoveModel(DlmSearchModel):
    """It is at rest only when the kernel has the new address, or a volume that was mounted before keeps the old one."""

    def _is_outdated(self, node: SimNode) -> bool:
        address = self.engine.configured(node.number).address
        return any(entry.local and entry.address != address for entry in node.kernel.nodes)

    def _faults(self) -> Iterator[Option]:
        yield from super()._faults()
        for n in self.nodes if self.budget.readdress else ():
            if self.engine.engines[n].state is Activity.UP:
                yield Option(("readdress", str(n)), False, "readdress")

    def options(self) -> Iterator[Option]:
        """Systemd starts ocfs2_controld only once o2cb_controld is ready."""
        for option in super().options():
            o2cb = self.nodes[int(option.choice[1])].o2cb
            if option.choice[0] != "start c" or (o2cb is not None and o2cb.ready):
                yield option

    def _looks(self) -> Iterator[Choice]:
        looks = list(super()._looks())
        due = (n for n, x in self.nodes.items() if x.o2cb and not x.o2cb_todo and x.o2cb.move is Move.DUE)
        yield from dict.fromkeys((*looks, *(("look o", str(n)) for n in due)))

    def _take(self, choice: Choice) -> None:
        if choice[0] == "readdress":
            self.engine.stop_engine(n := int(choice[1]))
            self.engine.readdress(n, f"10.0.1.{10 + n}")
        else:
            super()._take(choice)

    def _o2cb_act(self, node: SimNode) -> None:
        action = node.o2cb_todo[0]
        if not isinstance(action, o2do.CheckRestart | o2do.RemoveEntries):
            super()._o2cb_act(node)
            return
        node.o2cb_todo.popleft()
        outcome = o2ev.MoveOutcome.BUSY if node.kernel.dlm.spaces else o2ev.MoveOutcome.POSSIBLE
        if isinstance(action, o2do.CheckRestart):
            self.o2cb(node.number, o2ev.RestartChecked(outcome))
            return
        if outcome is o2ev.MoveOutcome.POSSIBLE:
            if node.ocfs2 is not None:
                self.kill_ocfs2(node.number)
            self._close_monitor(node)
            for entry in node.kernel.nodes:
                node.kernel = node.kernel.remove_node(entry.name)
            self.addresses[node.life] = self.engine.configured(node.number).address
        self.o2cb(node.number, o2ev.EntriesRemoved(outcome))

    def _ocfs2_act(self, node: SimNode) -> None:
        action, engine = node.ocfs2_todo[0], node.ocfs2.engine
        has_heard = engine.up and engine.node(node.number).address == self.engine.configured(node.number).address
        is_admitted = isinstance(action, ocdo.Answer) and not action.code and not node.kernel.dlm.spaces
        if is_admitted and has_heard and self._is_outdated(node) and not node.clients[action.connection].answered:
            raise InvariantViolation(f"invariant 24: n{node.number} admits a mount that defeats the move")
        super()._ocfs2_act(node)

    def _stands(self, node: SimNode) -> bool:
        return self._is_outdated(node) or super()._stands(node)

    def at_rest(self) -> bool:
        unmoved = any(self._is_outdated(node) and not node.kernel.dlm.spaces for node in self.nodes.values())
        return not unmoved and super().at_rest()
