"""The driver "classic": o2cb with disk heartbeat. The kernels alone decide who is alive, and nothing is linked.

The regions in which a node heartbeats pin its entry, as links do with the other drivers:

    C is taken out of the configuration while it has F mounted, and the network between A and C is down as well. A's
    kernel has closed its connection to C, so it would allow the rmdir and drop a node that writes to F. A's heartbeat
    thread still sees C on F, so the change waits until C has unmounted or stopped heartbeating.
"""

from collections.abc import Iterable

from libo2cb.engine.port import ConfiguredNode
from o2cb_controld.drivers.base import Driver
from o2cb_controld.state import Cause, Pin, State
from o2cb_controld.topology import Make


class ClassicDriver(Driver):
    """Keeps the node tree equal to the nodelist."""

    def wanted_numbers(self, configured: Iterable[ConfiguredNode], _members: Iterable[int]) -> Iterable[int]:
        """Every configured node, member or not."""
        return [node.number for node in configured]

    def pin(self, state: State, number: int, regions: tuple[str, ...], *, blind: bool) -> Cause | None:
        """A heartbeat pins an existing entry. The kernel ignores the heartbeat of a node that it does not have."""
        if not regions or isinstance(state.need(number), Make):
            return None
        return Cause(Pin.HEARTBEAT_UNKNOWN if blind else Pin.HEARTBEAT, regions)

    def refuses_locks(self) -> str:
        """Nobody links a node, so nobody needs its lock."""
        return "kernel.driver is classic here: nodes are never linked, so no lock is granted"
