"""Decides how to shorten the last step of a lock recovery. Pure.

That step searches the master's table once for each resource that the former member and a survivor had both locked, so
its time grows with the square of their number. But a resource leaves the table with its last lock, and the kernel
accepts unlocks during the step. So it ends soon after the members have dropped their unused inodes. Linux can only drop
those of all filesystems at once, which is why nothing but a long step causes a drop.

The search holds the table's lock nearly all the time. On a machine with several processors each unlock would wait for a
whole pass, and the drop would take time with the square too. So the searching thread is slowed while any
member drops.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

from protocol.frozen import frozen
from protocol.health import OF_GFS2, Kind, Problem

DROP_AFTER_SECONDS: Final = 3.0
"""A shorter step costs less than an empty cache does."""
MAX_SLOW_SECONDS: Final = 600.0
"""A drop of millions of files has ended by then, unless it hangs. Slowing the search would then only prolong it."""


@frozen
class LastStep:
    """The last step of a lockspace's recovery on one node."""

    seconds: float
    lockspace: str
    node: int
    gfs2: bool


@frozen
class Drop:
    """A drop of this node's caches.

    Attributes:
        cause: the step for which it is made.
        serves: the lockspaces whose present steps need no further drop.
    """

    cause: LastStep
    serves: frozenset[str]

    @property
    def pages(self) -> bool:
        """Whether clean pages go too. GFS2 keeps an inode for as long as it has cached pages, and OCFS2 does not."""
        return self.cause.gfs2


def last_steps(problems: Mapping[int, Sequence[Problem]], lockspaces: Collection[str]) -> list[LastStep]:
    """Return the steps that any node reports for these lockspaces."""
    return [
        LastStep(problem.seconds, problem.lockspaces[0], node, problem.detail == OF_GFS2)
        for node, found in problems.items()
        for problem in found
        if problem.kind is Kind.RECOVERY_LAST_STEP and problem.lockspaces[0] in lockspaces
    ]


def next_drop(steps: Sequence[LastStep], served: Collection[str]) -> Drop | None:
    """Return the drop that is due, if any. `served` are the lockspaces whose present steps have had theirs."""
    due = [step for step in steps if step.seconds >= DROP_AFTER_SECONDS and step.lockspace not in served]
    if not due:
        return None
    cause = max(due, key=lambda step: (step.gfs2, step.seconds))
    return Drop(cause, frozenset(step.lockspace for step in steps if cause.gfs2 or not step.gfs2))


def slows_search(steps: Sequence[LastStep], local: int, processors: int, *, dropping: bool) -> bool:
    """Return whether this node's search is to be slowed now. A single processor never searches during an unlock.

    Args:
        dropping: the drop of this node or of another is still running.
    """
    own = (step.seconds for step in steps if step.node == local)
    return dropping and processors > 1 and any(DROP_AFTER_SECONDS <= seconds < MAX_SLOW_SECONDS for seconds in own)
