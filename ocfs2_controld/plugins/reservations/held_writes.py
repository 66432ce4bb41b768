"""Remembers the failed nodes of which the array is known to hold a write, until their fence is over. Pure.

A's login for C is unanswered, and A then fails, or gets a new daemon. Whoever fences C next finds its key gone, and
would count the fence after the usual wait. So each member announces and records what it has heard of such logins.
"""

import shlex
from collections.abc import Iterable, Iterator
from typing import Final

from libo2cb.fence.scsi.sessions import HeldWrite, port_of
from libo2cb.status.reason import Reason, action, waiting
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import needs_fence
from protocol.frozen import FrozenMap
from protocol.reservations import Session, Unanswered

PATIENCE_SECONDS: Final = 60.0
"""After this time status asks for an operator."""

HeldWrites = FrozenMap[int, HeldWrite]
"""By node id."""


def add(held: HeldWrites, node: int, sessions: Iterable[Session], began: float) -> HeldWrites:
    """Add an unanswered login. The time of the first one stays."""
    known = held.get(node, HeldWrite(frozenset(), began))
    return held.put(node, HeldWrite(known.sessions.union(sessions), known.since))


def announced(held: HeldWrites) -> tuple[Unanswered, ...]:
    """The form in which the other members hear of them."""
    found = []
    for node, write in sorted(held.items()):
        found.append(Unanswered(node, tuple(sorted(write.sessions, key=port_of))))
    return tuple(found)


def still_needed(held: HeldWrites, state: State) -> HeldWrites:
    """Leave out the nodes that are fenced or acknowledged. Only a complete table tells that."""
    if state.table is None or not state.complete:
        return held
    unfenced = set(_unfenced(state))
    return FrozenMap({node: write for node, write in held.items() if node in unfenced})


def _unfenced(state: State) -> Iterator[int]:
    if state.table is not None:
        for life in (*needs_fence(state.table), *state.table.unseen, *state.table.begun):
            yield life.node
    for life, fence in state.fences.items():
        if (fence.is_direct or fence.again) and fence.phase is not FencePhase.DONE:
            yield life.node


def reason(name: str, seconds: float) -> Reason:
    """What status says of such a write."""
    why = f"the array still holds a write of {name}: it has answered no login under that name for {seconds:.0f} s"
    if seconds < PATIENCE_SECONDS:
        return waiting("write_held", why)
    do = (
        "repair the target's own disks, or restart the target; the fence then ends by itself."
        f" If {name} is off or has rebooted, and the target has no write of it left:"
        f" ocfs2_ctl fence ack {shlex.quote(name)}"
    )
    return action("write_held", why, do)
