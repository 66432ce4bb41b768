"""An absent node whose reservation key has come back is fenced again. Pure.

C is cut off, and its paths flap. Its multipathd finds its key, the fence removes that key, and multipathd registers it
for a path that has returned. C can then write to a volume that the others have recovered.

No group waits for this fence, so the table cannot announce it. But A's corosync may hang while C reboots, joins B and
registers by right. So A first sends a message that changes nothing, and acts only if that comes back in the same
membership change. From then on it is a call like any other, for which a new boot of C waits (calls.py).
"""

from collections.abc import Collection
from typing import Final

from ocfs2_controld.core.fencing import Refence
from ocfs2_controld.core.machines import is_displaced
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.fence import calls, coordinator, storage, stuck, timing
from protocol.frozen import replace
from protocol.group import CanFence
from protocol.identity import UNKNOWN_BOOT, Life

ROUND_TRIP: Final = CanFence(able=True)


def keys_returned(s: Step, nodes: Collection[int]) -> None:
    """Prepare the fence of one of these nodes. Each read of the disks reports them again, so a failure is retried."""
    state = s.state
    if not (absent := frozenset(nodes) - state.engine.members):
        return
    storage.lock_out(s, absent)
    due = [node for node in sorted(absent) if _may_begin(state, node, s.now)]
    if due and state.fencing.refence is None and s.send(ROUND_TRIP):
        state.fencing = replace(state.fencing, refence=Refence(due[0], state.channel.change, s.now))


def settle(s: Step) -> None:
    """Forget the nodes that are back, since a new boot may register. Fence once the test message has been delivered."""
    state, fencing = s.state, s.state.fencing
    if not fencing.locked_out.isdisjoint(state.engine.members):
        state.fencing = replace(fencing, locked_out=fencing.locked_out - state.engine.members)
    if (asked := fencing.refence) is None or ROUND_TRIP in state.in_flight:
        return
    state.fencing = replace(state.fencing, refence=None)
    current = asked.change == state.channel.change and not timing.is_outdated(state, asked.since, s.now)
    if current and _may_begin(state, asked.node, s.now):
        coordinator.fence_again(s, Life(asked.node, UNKNOWN_BOOT))


def _may_begin(state: State, node: int, now: float) -> bool:
    if not (state.complete and state.has_quorum and state.features.storage_fences and state.table is not None):
        return False
    if not stuck.can_fence(state) or state.fencer != state.engine.local or node not in state.fencing.locked_out:
        return False
    if node in calls.known_targets(state) or any(x.node == node for x in (*needs_fence(state.table), *state.fences)):
        return False  # that fence removes the key
    if any(x.node == node and is_displaced(state, x) for x in state.fencing.machines):
        return False
    hold = state.hold_on(node)
    return hold is None or hold.until <= now
