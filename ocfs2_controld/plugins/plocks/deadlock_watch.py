"""Searches for a deadlock between nodes once a process of this node has waited long, and describes it for status.

Every deadlock is completed by some request, so one search for each long wait is enough. A process that merely waits for
days, such as a standby server, causes no further ones.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection
from time import monotonic
from typing import Final

from libo2cb.status.reason import Reason, action
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.plocks.records import LocalRequest
from ocfs2_controld.plugins.plocks.remote_deadlocks import Blocked
from ocfs2_controld.status.reasons import title

LONG_SECONDS: Final = 10.0
"""How long a request waits before a search, and the time between two searches."""
MAX_NAMED: Final = 6


class DeadlockWatch:
    """Runs the searches for a deadlock between nodes, one at a time.

    Args:
        waiters: gives the requests that wait on this node.
        search: asks all nodes, and returns a cycle or nothing. None means that it could not ask now.

    Attributes:
        found: a cycle that two searches in a row have found.
        since: when the first of them began.
    """

    def __init__(
        self,
        waiters: Callable[[], Collection[LocalRequest]],
        search: Callable[[], Awaitable[tuple[Blocked, ...] | None]],
    ) -> None:
        self.found: tuple[Blocked, ...] = ()
        self.since = 0.0
        self._waiters, self._search = waiters, search
        self._searched: set[LocalRequest] = set()

    async def run(self, report: Callable[[], None]) -> None:
        """Search until no deadlock is known, and every waiter has had its search. Call `report` for a new deadlock."""
        last: tuple[Blocked, ...] = ()
        while (new := set(self._waiters()) - self._searched) or last:
            await asyncio.sleep(LONG_SECONDS)
            self._searched.intersection_update(self._waiters())
            new.intersection_update(self._waiters())
            if not (new or last) or (cycle := await self._search()) is None:
                continue
            self._searched |= new
            if cycle != last:
                self.found, self.since, last = (), monotonic(), cycle
            elif cycle and not self.found:
                self.found = cycle
                report()


def describe(state: State, cycle: tuple[Blocked, ...]) -> Reason:
    """Return the reason that status shows for a deadlock: who waits for whom, and what to do."""

    def process(it: Blocked) -> str:
        return f"pid {it.pid} on {state.engine.name(it.node)}"

    steps = [
        f"{process(it)} waits for inode {it.number} of {title(state, it.lockspace)}, locked by {process(holder)}"
        for it, holder in zip(cycle, (*cycle[1:], cycle[0]), strict=True)
    ]
    why = "; ".join(steps[:MAX_NAMED]) + (f"; and {len(steps) - MAX_NAMED} more" if steps[MAX_NAMED:] else "")
    return action("lock_deadlock", why, "end one of these processes; on its node, `lslocks -p PID` names its files")
