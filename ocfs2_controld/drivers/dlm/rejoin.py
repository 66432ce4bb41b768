"""A node joins a lockspace again only when the members' kernels have finished removing it. Pure.

This avoids a hang in fs/dlm. It lists a member as removed until a recovery runs to its end, even if the node is added
again meanwhile. Each recovery drops the queued requests of such nodes (purge_request in fs/dlm/requestqueue.c). B
reboots, and its join interrupts A's recovery. B sends its first request, and C's join interrupts A again. The request
is dropped, and B's mount hangs for good.

So A delays its consent to B's join (HaveLock). To all other nodes this is only a slow daemon, and nothing is stopped
for the join yet.
"""

from collections.abc import Iterator
from typing import Final

from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.drivers.dlm.state import DelayedJoin, dlm_state, since_start
from protocol.frozen import replace
from protocol.group import Group

POLL_SECONDS: Final = 0.02
"""How often to look whether the kernel's recovery has ended, since it sends no event for that."""


def must_wait(s: Step, fs: str, g: Group) -> bool:
    """Whether this member must delay its consent to a join, because its kernel is still removing the same node.

    It waits for at most half of the join's timeout.
    """
    if g.joiner is None or (fs, g.joiner.node) not in dlm_state(s.state).removing:
        return False
    if g.gone:
        return False  # another member has left, so this recovery may never end
    known = since_start(s.state.local(fs))
    # The hang is rare, so a long recovery must not use up the join's time and make the mount fail.
    until = s.now + s.state.settings.join_seconds / 2 if known.rejoin is None else known.rejoin.until
    s.local_unmarked(fs).driver_state = replace(known, rejoin=DelayedJoin(min(until, s.now + POLL_SECONDS), until))
    return s.now < until


def deadlines(state: State) -> Iterator[float]:
    """Yield the times at which to check again whether the kernel has finished removing a node that wants to rejoin."""
    for fs, _ in dlm_state(state).removing:
        if rejoin := since_start(state.local(fs)).rejoin:
            yield rejoin.poll_at
