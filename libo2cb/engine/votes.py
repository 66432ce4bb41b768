"""Vote counting and quorum calculation. It does no I/O."""

from collections.abc import Iterable
from typing import Final

from protocol.frozen import frozen


@frozen
class Votes:
    """A cluster's vote configuration. The default is corosync's: one vote per node, and quorum is a majority.

    Attributes:
        uneven: (number, votes) of each node that does not have exactly one vote.
        device: the quorum device's votes; 0 without one.
        expected: the configured expected_votes, or 0 if unset. The sum of all votes is used if it is higher.
        breaker: the number of the node whose side has quorum in a tie; 0 without a tie breaker.
        shrinking: the total follows the current members (last_man_standing).
        together: there is no quorum until all nodes have been members at once (wait_for_all).
        single_partition: the membership layer never has two partitions at once, so any member has quorum (O2CB).
    """

    uneven: tuple[tuple[int, int], ...] = ()
    device: int = 0
    expected: int = 0
    breaker: int = 0
    shrinking: bool = False
    together: bool = False
    single_partition: bool = False

    def of(self, nodes: Iterable[int]) -> int:
        """Return the total votes of these nodes."""
        uneven = dict(self.uneven)
        return sum(uneven.get(number, 1) for number in nodes)

    def expects_too_few(self, configured: Iterable[int]) -> bool:
        """Whether expected_votes is set below the nodes' votes. wait_for_all then waits only for that many."""
        return 0 < self.expected < self.of(configured)

    def has_quorum(self, here: Iterable[int], configured: Iterable[int], *, with_device: bool = False) -> bool:
        """Return whether the nodes in `here` have quorum, counting the quorum device's votes if `with_device`."""
        side = set(here)
        if self.single_partition:
            return bool(side)
        total = self.of(configured) + self.device
        if not self.shrinking:
            total = max(total, self.expected)
        votes = self.of(side) + (self.device if with_device and side else 0)
        return 2 * votes > total or (2 * votes == total and self.breaker in side)


DEFAULT_VOTES: Final = Votes()
"""One vote per node, and no other options."""
