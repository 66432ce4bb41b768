"""Makes a daemon read everything that has arrived before it decides that another node is late. Pure.

A's daemon is stopped by a debugger while it waits for B's answer, which arrives a second later. When A wakes, its timer
has long expired, and comes before its unread messages. So before an expulsion or an eviction, A multicasts a *marker*,
an envelope without messages that the other daemons of any release ignore. CPG delivers in order: when the marker is
back, A has read whatever had arrived by the deadline.

Lost and FenceBegun need no marker. They are tagged with the membership change, so everybody drops them if their target
has returned in the meantime.
"""

from ocfs2_controld.core.actions import Multicast
from ocfs2_controld.core.events import MessageDelivered
from ocfs2_controld.core.step import Step
from ocfs2_controld.fence.timing import is_outdated
from protocol.frozen import replace
from protocol.group import Envelope


def has_read_until(s: Step, deadline: float) -> bool:
    """Return whether this daemon has read all that had arrived by a deadline that has passed.

    If not, a marker is sent, and the caller is asked again in the step in which that comes back.
    """
    if s.read_until is not None and deadline <= s.read_until:
        return True
    if s.state.channel.marker is None:
        s.state.channel = replace(s.state.channel, marker=s.now)
        s.do(Multicast(_marker(s.now)))
    return False


def note_marker(s: Step, event: MessageDelivered) -> None:
    """Handle the return of this daemon's marker. A marker that has taken too long proves nothing about the present."""
    state, sent = s.state, s.state.channel.marker
    if sent is None or event.sender != state.member or event.envelope != _marker(sent):
        return
    state.channel = replace(state.channel, marker=None)
    s.dirty.update(state.locals)
    if not is_outdated(state, sent, s.now):
        s.read_until = sent


def _marker(sent: float) -> Envelope:
    return Envelope(f"marker {sent}", ())
