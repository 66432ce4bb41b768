"""Finds the peers that have just come back from a cut of the network, to which DLM traffic may still wait. Pure.

TCP doubles its pause after each retransmission. When a cut ends, the next one can therefore be as far away as the cut
has lasted, and lock recovery waits for it. The kernel needs no help, and no node is at fault.
"""

from typing import Final

from ocfs2_controld.core.state import State

MAX_SECONDS: Final = 150.0
"""The longest time for which a cut excuses waiting traffic. TCP's pause grows to two minutes at most."""


class Cuts:
    """Follows the absences of the nodes that share a lockspace with this one."""

    def __init__(self) -> None:
        self._began: dict[int, float] = {}
        self._excused_until: dict[int, float] = {}

    def update(self, state: State, now: float) -> None:
        """Take in the controller's state. A peer that has been recovered is forgotten: its next boot connects anew."""
        engine = state.engine
        if engine.ring is None and not self._began:
            return
        peers = {node for local in state.locals.values() for node in local.links} - {engine.local}
        for node in self._began.keys() - peers:
            del self._began[node]
            self._excused_until.pop(node, None)
        for node in peers - engine.members:
            # TCP may not have got through since an earlier cut, and then goes on backing off.
            if node not in self._began or self._excused_until.pop(node, float("inf")) <= now:
                silence = state.fencing.reconnects.silent.get(node)  # it outlasts a restart of the daemon
                self._began[node] = (silence.since if silence else now) - engine.detection
        for node in (self._began.keys() & engine.members) - self._excused_until.keys():
            self._excused_until[node] = now + min(now - self._began[node], MAX_SECONDS)

    def excused(self, now: float) -> frozenset[int]:
        """The peers for which traffic may still be waiting."""
        return frozenset(node for node, until in self._excused_until.items() if now < until)
