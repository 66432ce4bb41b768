"""Finds the members whose key is missing because they have another disk. No I/O."""

from collections.abc import Collection, Sequence

from libo2cb.fence.scsi import sharing
from libo2cb.fence.scsi.rules import Cluster, Reading
from ocfs2_controld.core.state import State


class MissingKeys:
    """Tracks which members' keys are missing from the disks, and since when.

    A node that has lost the array cannot see that a fence or the array's restart has removed its key, and goes on
    saying that it is registered. Only its fencer may know of that fence. So a key counts as missing only if it has
    never been seen here.

    Attributes:
        since: a sentence for each missing key, with the time of the first reading without it.
    """

    def __init__(self) -> None:
        self.since: dict[str, float] = {}
        self._seen: set[int] = set()

    def follow(
        self, readings: Sequence[Reading], cluster: Cluster, present: Collection[int], state: State, now: float
    ) -> None:
        """Update `since` from a reading of all disks.

        `present` are the nodes whose running daemon has announced its key.
        """
        self._seen |= {node.number for node in cluster.nodes if all(node.key in each.keys for each in readings)}
        self._seen &= set(present)
        unexplained = set(present) - self._seen - _being_fenced(state)
        self.since = {why: self.since.get(why, now) for why in sharing.missing_keys(readings, cluster, unexplained)}


def _being_fenced(state: State) -> set[int]:
    """Return the nodes whose fence is known to be under way, or that have been fenced and have yet to leave."""
    announced = state.table.begun if state.table else ()
    fenced = (life for life in state.fencing.fenced_boots if life.node not in state.present)
    return {life.node for life in (*state.fences, *announced, *fenced)}.union(state.evictions)
