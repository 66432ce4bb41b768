"""Finds processes of several nodes that wait for each other's locks. No I/O.

Such a cycle is only reported: the lists of the nodes are not taken at one moment, so they cannot justify ending a wait.
"""

from collections import defaultdict
from collections.abc import Iterable
from graphlib import CycleError, TopologicalSorter
from itertools import islice, pairwise
from typing import Final, NamedTuple

from ocfs2_controld.plugins.plocks.listing import ListedLock

MAX_PAIRS: Final = 50_000
"""The most pairs of a waiter and a lock on its file that one search compares."""
MAX_CYCLES: Final = 8
"""The most cycles that one search looks at. It passes over those that are not between this node and another."""


class Blocked(NamedTuple):
    """A process of a deadlock, and the file for which it waits."""

    node: int
    pid: int
    lockspace: str
    number: int


def between_nodes(locks: Iterable[tuple[str, ListedLock]], local_node: int) -> tuple[Blocked, ...]:
    """A cycle of waiters on this node and others, each waiting for the next one's lock; empty if none is found."""
    holders: defaultdict[tuple[str, int], list[ListedLock]] = defaultdict(list)
    waiters: list[tuple[str, ListedLock]] = []
    for lockspace, lock in locks:
        if lock.waiting:
            waiters.append((lockspace, lock))
        else:
            holders[lockspace, lock.number].append(lock)
    waiting = {(lock.node, lock.owner) for _, lock in waiters}
    blockers: defaultdict[tuple[int, int], dict[tuple[int, int], Blocked]] = defaultdict(dict)
    pairs = ((space, x, held) for space, x in waiters for held in holders.get((space, x.number), ()))
    for lockspace, x, held in islice(pairs, MAX_PAIRS):
        conflict = (x.exclusive or held.exclusive) and x.start <= held.end and held.start <= x.end
        if conflict and (held.node, held.owner) in waiting and (held.node, held.owner) != (x.node, x.owner):
            blockers[x.node, x.owner][held.node, held.owner] = Blocked(x.node, x.pid, lockspace, x.number)
    for _ in range(MAX_CYCLES):
        try:
            TopologicalSorter(blockers).prepare()
        except CycleError as error:
            owners = error.args[1][::-1]
            cycle = [blockers[waiter].pop(holder) for waiter, holder in pairwise(owners)]
            if {each.node for each in cycle} > {local_node}:
                first = cycle.index(min(cycle))
                return (*cycle[first:], *cycle[:first])
        else:
            break
    return ()
