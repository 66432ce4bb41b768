"""Fences that leave their target running, and the question of a daemon to its own devices.

One more thing can happen by itself:

    ("ask", N)      the devices of node N answer whether it is fenced
"""

from dataclasses import dataclass, replace

from libo2cb.fence.levels import own_port_verdict
from libo2cb.fence.method import FenceContext
from libo2cb.fence.proof import ASKABLE, Verdict, is_fenced
from ocfs2_controld.core import events as ev
from ocfs2_controld.fence import self_check
from tests.cluster.invariants import InvariantCluster
from tests.cluster.simulated import OCFS2

FABRICS = "ab"
_FINDINGS = {Verdict.YES: "it is cut off from the storage", Verdict.NO: "", Verdict.UNKNOWN: "no answer"}


def port_verdict(closed, silent):
    """What a node learns from one level of two ports, given the fabrics in which they are closed or silent."""
    return is_fenced(
        [[Verdict.UNKNOWN if x in silent else Verdict.YES if x in closed else Verdict.NO for x in FABRICS]]
    )


class OwnDevices(InvariantCluster):
    """A mixin that stands in for the plugin of that name."""

    def own_verdict(self, number):
        raise NotImplementedError

    def _is_idle(self, node):
        state = node.ocfs2
        return state is not None and state.engine.local and OCFS2 not in node.paused and not node.ocfs2_todo

    def _question(self, state):
        return self_check.question(state)

    def _has_answer(self, node):
        if not self._is_idle(node) or self._question(node.ocfs2) is None:
            return False
        return not node.ocfs2.fencing.self_check.silence or self.own_verdict(node.number) is not Verdict.UNKNOWN

    def choices(self):
        found = [("ask", str(n)) for n, node in self.nodes.items() if self._has_answer(node)]
        return super().choices() + [choice for choice in found if not self._is_held(choice)]

    def do(self, choice):
        if choice[0] != "ask":
            super().do(choice)
            return
        number = int(choice[1])
        verdict = self.own_verdict(number)
        self.narrate(f"n{number} asks its own devices whether it is fenced: {verdict.name.lower()}")
        self.ocfs2(number, ev.OwnDevicesAsked(self._question(self.nodes[number].ocfs2), verdict, _FINDINGS[verdict]))
        self.check_invariants()


@dataclass(frozen=True, slots=True)
class Switches:
    """The ports that are closed, and those that do not answer their own node, each as node and fabric."""

    closed: frozenset[tuple[int, str]] = frozenset()
    silent: frozenset[tuple[int, str]] = frozenset()


class SwitchPorts(OwnDevices):
    """A mixin for transcripts and search: a fence closes both ports of its target, and a boot opens them."""

    switches = Switches()
    effect = ASKABLE

    def _begin(self, node, settings):
        agents = ("port",) if self.effect.askable else ()
        return super()._begin(node, replace(settings, fence_agents=agents, fence_effect=self.effect))

    def has_fence_script(self, _number):
        return self.effect.opaque

    def set_ports(self, number, **fabrics):
        """Set the fabrics in which a node's port is `closed` or `silent`."""
        for kind, names in fabrics.items():
            others = frozenset(port for port in getattr(self.switches, kind) if port[0] != number)
            self.switches = replace(self.switches, **{kind: others | {(number, name) for name in names}})

    def own_verdict(self, number):
        return port_verdict(
            *({x for n, x in ports if n == number} for ports in (self.switches.closed, self.switches.silent))
        )

    def power_on(self, number, *, singleton=False):
        self.set_ports(number, closed="")
        super().power_on(number, singleton=singleton)

    def fence_done(self, index, *, ok, text=""):
        if not ok:
            super().fence_done(index, ok=ok, text=text)
            return
        actor, target = self.fences.pop(index)
        context = FenceContext(mounted=bool(self.nodes[actor].kernel.regions), two_node=self.engine.two_node)
        refusal = own_port_verdict(context, lambda: self.effect.askable and self.own_verdict(actor) is Verdict.YES)
        if refusal is None:
            self.narrate(f"the ports of n{target} are closed")
            self.set_ports(target, closed=FABRICS)
            self.falsely_fenced.add(self.life(target))
        self._fence_returned(actor, target)
        self._report_fence(actor, ev.FenceDone(target, refusal or ev.Proof.OFF, "its ports are closed"))
