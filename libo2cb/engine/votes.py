"""How an engine counts votes. Pure."""

from collections.abc import Iterable
from typing import Final

from protocol.frozen import frozen


@frozen
class Votes:
    """Votes and quorum of a cluster. The default is the engine's: one vote a node, and more than half of all.

    Attributes:
        uneven: number and votes of each node that has another count than one.
        device: votes of a quorum device, which is no node; 0 without one.
        expected: the total that the configuration names; 0 where it names none. The sum of all votes counts where it is
            more.
        breaker: number of the node whose side has quorum in a tie; 0 where a tie has none.
        shrinking: the total follows those who are here (last_man_standing).
        together: there is no quorum before all nodes have been here at once (wait_for_all).
    """

    uneven: tuple[tuple[int, int], ...] = ()
    device: int = 0
    expected: int = 0
    breaker: int = 0
    shrinking: bool = False
    together: bool = False

    def of(self, nodes: Iterable[int]) -> int:
        """The votes that these nodes have together."""
        uneven = dict(self.uneven)
        return sum(uneven.get(number, 1) for number in nodes)

    def suffice(self, here: Iterable[int], configured: Iterable[int], *, with_device: bool = False) -> bool:
        """Whether these of the configured nodes have quorum: by themselves, or if the device votes for them."""
        side = set(here)
        total = self.of(configured) + self.device
        if not self.shrinking:
            total = max(total, self.expected)
        votes = self.of(side) + (self.device if with_device and side else 0)
        return 2 * votes > total or (2 * votes == total and self.breaker in side)


ONE_EACH: Final = Votes()
"""One vote a node, and nothing else."""
