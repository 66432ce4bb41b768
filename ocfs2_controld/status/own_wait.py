"""The report of a daemon whose state machine waits for a kernel call. No I/O.

The state machine neither sends nor reads messages meanwhile. Its state then looks as if corosync delivered nothing.
"""

from copy import copy

from libo2cb.status.reason import action, waiting
from ocfs2_controld.core.state import State
from ocfs2_controld.status.waits import Wait
from protocol.frozen import replace


def discounted(state: State, now: float, seconds: float) -> State:
    """Return a copy of the state in which the last `seconds` do not count as a wait for the membership layer."""
    state = copy(state)
    state.in_flight_since = min(now, state.in_flight_since + seconds)
    state.channel = replace(state.channel, since=min(now, state.channel.since + seconds))
    return state


def own_wait(state: State, now: float, call: str, seconds: float) -> Wait:
    """Return the wait for a kernel call that has taken this long."""
    why = "the kernel has not returned from this call, and ocfs2_controld handles nothing else until it has"
    reason = waiting("kernel_call", why)
    if seconds >= state.settings.grace_seconds:
        reason = action("kernel_call_hung", why, "if status shows no cause for it, see the kernel's log (dmesg)")
    return Wait(call or "a call to the kernel", now - seconds, reason)
