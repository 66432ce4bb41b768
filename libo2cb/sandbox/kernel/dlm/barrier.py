"""The fs/dlm rule that no single node can check: all members must stop a lockspace before any restarts it."""

from collections.abc import Container

from libo2cb.sandbox.kernel.dlm.model import UnsafeCall
from protocol.frozen import frozen


@frozen
class Barrier:
    """Tracks which nodes run a lockspace, and whose STOP each of the others must wait for.

    If a node starts while another is still running from before the starter's last STOP, it takes locks that the other
    holds, and the volume is corrupt within a second. Example: A, B and C have stopped. A and B start, and A stops for
    the next membership change. C may still do its late START; A must not start until B has stopped.

    Attributes:
        running: numbers of the nodes that run the lockspace.
        awaited: pairs (A, B) where B was running when A stopped, and has not stopped since.
    """

    running: frozenset[int] = frozenset()
    awaited: frozenset[tuple[int, int]] = frozenset()

    def stop(self, node: int) -> "Barrier":
        """Record that a node has stopped."""
        if node not in self.running:
            return self
        rest = self.leave(node)
        return Barrier(rest.running, rest.awaited | {(node, other) for other in rest.running})

    def start(self, node: int, members: Container[int] | None = None) -> "Barrier":
        """Record a node's first start or restart. `members` defaults to all nodes that have not left.

        Raises:
            UnsafeCall: a member has not stopped.
        """
        if any(a == node and (members is None or b in members) for a, b in self.awaited):
            raise UnsafeCall("a member starts before all survivors have stopped", None)
        return Barrier(self.running | {node}, frozenset(pair for pair in self.awaited if pair[0] != node))

    def leave(self, node: int) -> "Barrier":
        """Record that a node is no longer a member: it has left or died."""
        return Barrier(self.running - {node}, frozenset(pair for pair in self.awaited if node not in pair))
