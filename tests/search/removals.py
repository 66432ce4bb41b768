"""The model in which the last step of a recovery that has removed a member lasts until a choice ends it.

No join may cause a STOP during that step. Any other STOP waits for its end.
"""

from dataclasses import replace

from ocfs2_controld.core.events import Call, KernelRemoving, Tick
from ocfs2_controld.drivers.dlm.state import dlm_state
from protocol.group import Phase
from tests.search.checks import InvariantViolation
from tests.search.dlm import DlmSearchModel


def _end_step(node, fs):
    removing = frozenset(entry for entry in node.kernel.removing if entry[0] != fs)
    node.kernel = replace(node.kernel, removing=removing, last_step=node.kernel.last_step - {fs})


class RemovalSearchModel(DlmSearchModel):
    """The model."""

    def _carry_out(self, node, call):
        if call.call is Call.STOP and call.fs in node.kernel.last_step:
            g = node.ocfs2.group(call.fs)
            if g.phase is Phase.STOP and g.joiner is not None and not g.gone:
                raise InvariantViolation(f"invariant 24: a mount stops n{node.number} in the last step of a recovery")
            _end_step(node, call.fs)
        done = super()._carry_out(node, call)
        if call.call is Call.UNLINK and not done[0].errno:
            node.kernel = replace(node.kernel, removing=node.kernel.removing | {(call.fs, call.number)})
        return done

    def _recovered(self, fs, members):
        super()._recovered(fs, members)
        for node in map(self.nodes.get, members):
            if any(name == fs for name, _ in node.kernel.removing):
                node.kernel = replace(node.kernel, last_step=node.kernel.last_step | {fs})

    def _ended(self, node, fs):
        _end_step(node, fs)
        super()._ended(node, fs)

    def ocfs2(self, number, *events):
        """The driver's port looks at the kernel's log before each step."""
        node = self.nodes[number]
        if node.ocfs2 is not None and node.kernel.removing != dlm_state(node.ocfs2).removing:
            events = (*events, KernelRemoving(node.kernel.removing))
        super().ocfs2(number, *events)

    def _looks(self):
        yield from super()._looks()
        for n, node in self.nodes.items():
            if node.kernel.last_step:
                yield ("step ends", str(n))
            if node.ocfs2 is not None and not node.ocfs2_todo and dlm_state(node.ocfs2).delayed_joins:
                yield ("hold times out", str(n))

    def _take(self, choice):
        node = self.nodes[int(choice[1])]
        if choice[0] == "step ends":
            _end_step(node, min(node.kernel.last_step))
        elif choice[0] == "hold times out":
            own = dlm_state(node.ocfs2)
            fs = min(own.delayed_joins)
            delayed = own.delayed_joins.put(fs, replace(own.delayed_joins[fs], until=0.0))
            node.ocfs2 = replace(node.ocfs2, driver_state=replace(own, delayed_joins=delayed))
        else:
            super()._take(choice)
            return
        self.ocfs2(node.number, Tick())
        self._let_kernels_go_on()
