"""Stale messages: those sent in a different view than the one in which they are read (rules `view` and `tag`).

A leaves. B announces that it has started, not knowing yet that A has left. When C reads that message it has already
read of A's departure, which precedes it in C's queue, so C ignores it. Such a message cannot affect any node, so it is
left out of the state's key, and sending it counts as silent. That C ignores it is verified, not assumed: the message is
still delivered to C's controller (`Machines.deliver_stale`).
"""

from collections.abc import Iterator
from dataclasses import dataclass

from libo2cb.engine.port import ChannelMembers, ChannelRing, Delivered
from libo2cb.sandbox.engine.values import QueuedEvent
from protocol.group import Envelope, View, ViewMember
from protocol.identity import Ring


@dataclass(frozen=True, slots=True)
class SentMessage:
    """An envelope sent to the CPG group.

    Attributes:
        envelope: the envelope.
        view: the view that it answers, or that its membership change belongs to.
    """

    envelope: Envelope
    view: View | None


def living(queue: tuple[QueuedEvent, ...], *, expulsions: bool) -> Iterator[bool]:
    """Whether each event in a CPG queue can have an effect, judging only by the events in that queue.

    Args:
        queue: the queue.
        expulsions: members may be expelled, which changes a view too.
    """
    ring: Ring | None = None
    members: tuple[ViewMember, ...] | None = None
    for queued in queue:
        event = queued.event
        if isinstance(event, ChannelRing):
            ring = event.ring
        elif isinstance(event, ChannelMembers):
            members = tuple(sorted(ViewMember(m.node, m.pid) for m in event.members))
        elif isinstance(event, Delivered):
            yield _counts(event.payload.view, ring, members, expulsions)  # type: ignore[attr-defined]  # a sent message
            continue
        yield True


def _counts(view: View | None, ring: Ring | None, members: tuple[ViewMember, ...] | None, expulsions: bool) -> bool:
    if view is None:
        return True
    if ring is not None and view.ring != ring:
        return False
    if members is None or view.members == members:
        return True
    return expulsions and set(view.members) <= set(members)
