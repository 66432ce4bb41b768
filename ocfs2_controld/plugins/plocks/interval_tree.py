"""An interval tree that finds an overlapping interval of *another* owner in O(log n).

It is a treap ordered by (start, owner). As in any interval tree, each node knows the highest end in its subtree. It
also knows the highest end of a different owner, so a search skips the asker's own intervals without visiting them.

Neither of the libraries that Debian packages fits. intervaltree (3.2.1) returns every overlap: among 1,000 ranges that
overlap each other, as those of a file's readers do, one search took 350 ms and an insertion 0.8 ms, against 3 and 6
microseconds here. sortedcontainers orders by one key and keeps no summary of a subtree, so it can search only ranges
that are disjoint; for those, spans.py needs no more than bisect.
"""

from protocol.plocks import LAST_BYTE


class _Node:
    """One interval. In its subtree, `reach` is the highest end, `reach_owner` has it, and `runner_up` is the highest
    end among all other owners, or -1.
    """  # noqa: D205 (one sentence)

    __slots__ = ("end", "key", "left", "priority", "reach", "reach_owner", "right", "runner_up")

    def __init__(self, start: int, end: int, owner: int) -> None:
        self.key, self.end = (start, owner), end
        # Owners are kernel addresses, so a user cannot choose ranges that unbalance the tree.
        self.priority = hash((hash(self.key), end))
        self.left: _Node | None = None
        self.right: _Node | None = None
        self.reach, self.reach_owner, self.runner_up = end, owner, -1

    def update(self) -> "_Node":
        """Recompute the summary from the children."""
        reach, owner, runner_up = self.end, self.key[1], -1
        for child in (self.left, self.right):
            if child is None:
                continue
            if child.reach_owner == owner:
                reach, runner_up = max(reach, child.reach), max(runner_up, child.runner_up)
            elif child.reach > reach:
                reach, owner, runner_up = child.reach, child.reach_owner, max(reach, child.runner_up)
            elif child.reach > runner_up:
                runner_up = child.reach
        self.reach, self.reach_owner, self.runner_up = reach, owner, runner_up
        return self


class IntervalTree:
    """Intervals with owners. Those of one owner must have distinct starts."""

    __slots__ = ("_root",)

    def __init__(self) -> None:
        self._root: _Node | None = None

    def add(self, start: int, end: int, owner: int) -> None:
        """Add an interval."""
        self._root = _insert(self._root, _Node(start, end, owner))

    def remove(self, start: int, owner: int) -> None:
        """Remove an interval."""
        self._root = _delete(self._root, (start, owner))

    def find(self, start: int, end: int, skip: int) -> int | None:
        """Return the owner of the first interval that overlaps a range, ignoring the owner `skip`."""
        node = self._root
        while node is not None:
            left = node.left
            if left is not None and (left.runner_up if left.reach_owner == skip else left.reach) >= start:
                node = left  # if that interval starts after `end`, so does everything to its right
            elif node.key[0] > end:
                return None
            elif node.end >= start and node.key[1] != skip:
                return node.key[1]
            else:
                node = node.right
        return None

    def widened(self, start: int, end: int) -> tuple[int, int]:
        """Extend a range at both ends until it meets an interval."""
        before, _ = self._around(start - 1)
        reach, next_start = self._around(end)
        return min(start, before + 1), end if reach > end else next_start - 1

    def _around(self, byte: int) -> tuple[int, int]:
        """Return the highest end of the intervals that start at or before a byte, and the next start after it."""
        node, reach, next_start = self._root, -1, LAST_BYTE + 1
        while node is not None:
            if node.key[0] > byte:
                next_start = node.key[0]
                node = node.left
            else:
                reach = max(reach, node.end, node.left.reach if node.left else -1)
                node = node.right
        return reach, next_start


def _insert(node: _Node | None, new: _Node) -> _Node:
    if node is None:
        return new
    if new.key < node.key:
        child = node.left = _insert(node.left, new)
        if child.priority > node.priority:
            node.left = child.right
            child.right = node.update()
            return child.update()
    else:
        child = node.right = _insert(node.right, new)
        if child.priority > node.priority:
            node.right = child.left
            child.left = node.update()
            return child.update()
    return node.update()


def _delete(node: _Node | None, key: tuple[int, int]) -> _Node | None:
    if node is None:
        raise KeyError(key)
    if key == node.key:
        return _merge(node.left, node.right)
    if key < node.key:
        node.left = _delete(node.left, key)
    else:
        node.right = _delete(node.right, key)
    return node.update()


def _merge(left: _Node | None, right: _Node | None) -> _Node | None:
    if left is None or right is None:
        return left or right
    if left.priority > right.priority:
        left.right = _merge(left.right, right)
        return left.update()
    right.left = _merge(left, right.left)
    return right.update()
