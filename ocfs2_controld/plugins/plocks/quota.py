"""Counts POSIX locks as they come and go, and limits them per user and per node.

A locked range and a waiting request count as one each. Beyond a limit, a new lock fails with ENOLCK.

An unlock never fails, yet one in the middle of a range adds a range. That is allowed up to twice the limit. Beyond
that, the call succeeds and the bytes stay locked until their owner unlocks the range around them or closes the file.
"""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

MAX_PER_USER: Final = 120_000
MAX_PER_NODE: Final = 300_000


class Quota:
    """The numbers of POSIX locks on this node, and their limits.

    Args:
        user_of: returns the uid of a process.

    Attributes:
        total: ranges and waiting requests of all users.
        room_for_locks: the journal can take more locks.
        room_for_splits: the journal can take the ranges that unlocks split off.
        exceeded: describes the last limit that was hit, until the caller clears it.
    """

    def __init__(self, user_of: Callable[[int], int] = int) -> None:
        self.user_of = user_of
        self.user_limit, self.node_limit = MAX_PER_USER, MAX_PER_NODE
        self.total = 0
        self.room_for_locks = self.room_for_splits = True
        self.exceeded = ""
        self._by_user: dict[int, int] = {}

    def fit_into(self, capacity: int) -> None:
        """Lower both limits in proportion if the node can store only so many locks."""
        self.node_limit = min(MAX_PER_NODE, capacity)
        self.user_limit = self.node_limit * MAX_PER_USER // MAX_PER_NODE

    def charge(self, user: int, count: int) -> None:
        """Add to a user's count, or subtract from it."""
        self.total += count
        if count := count + self._by_user.pop(user, 0):
            self._by_user[user] = count

    def may_lock(self, pid: int, extra: int = 1) -> bool:
        """Return whether a process may have `extra` more locks."""
        return self.room_for_locks and (self.total < self.user_limit or self._within(pid, extra, 1))

    def may_split(self, pid: int) -> bool:
        """Return whether an unlock of this process may split a range."""
        return self.room_for_splits and (self.total < self.user_limit or self._within(pid, 1, 2))

    def _within(self, pid: int, extra: int, factor: int) -> bool:
        user = self.user_of(pid)
        if self._by_user.get(user, 0) + extra > factor * self.user_limit:
            self.exceeded = f"uid {user} (pid {pid}) has reached the limit of {self.user_limit} for one user"
        elif self.total + extra > factor * self.node_limit:
            self.exceeded = f"this node has reached its limit of {self.node_limit}"
        else:
            return True
        return False


@dataclass(slots=True)
class Usage:
    """The numbers of POSIX locks in one lockspace, for status.

    Attributes:
        quota: the node's counts.
        held: locked ranges.
        files: files with a locked range.
        waiting: lock requests that are not decided.
    """

    quota: Quota
    held: int = 0
    files: int = 0
    waiting: int = 0
