"""The rule of fs/dlm that no single node can see: all members stop a lockspace before one starts it."""

from collections.abc import Container

from libo2cb.sandbox.kernel.dlm.model import Broken
from protocol.frozen import frozen


@frozen
class Barrier:
    """Who runs one lockspace, and whose STOP each of the others has to wait for.

    A node that starts while another one runs on from before takes locks that the other has, and the volume is corrupt
    within a second. "Before" is the starter's own last STOP. A, B and C have stopped. A and B start, and A stops for
    the next change. C may still make the START that it is late for; A may make none before B has stopped.

    Attributes:
        running: numbers of the nodes that run it.
        awaited: (A, B): B ran when A stopped, and has not stopped since.
    """

    running: frozenset[int] = frozenset()
    awaited: frozenset[tuple[int, int]] = frozenset()

    def stop(self, node: int) -> "Barrier":
        """A node has stopped."""
        if node not in self.running:
            return self
        rest = self.leave(node)
        return Barrier(rest.running, rest.awaited | {(node, other) for other in rest.running})

    def start(self, node: int, members: Container[int] | None = None) -> "Barrier":
        """A node starts, for the first time or after a STOP: with these members, or with all who have not left.

        Raises:
            Broken: a member has not stopped.
        """
        if any(a == node and (members is None or b in members) for a, b in self.awaited):
            raise Broken("a member starts before all survivors have stopped", None)
        return Barrier(self.running | {node}, frozenset(pair for pair in self.awaited if pair[0] != node))

    def leave(self, node: int) -> "Barrier":
        """A node is no member any more: it has left, or it is dead."""
        return Barrier(self.running - {node}, frozenset(pair for pair in self.awaited if node not in pair))
