"""Translates the log's records into the events of MembershipPort and ChannelPort. Pure."""

from collections.abc import Iterator

from libo2cb.engine.o2cb.record import Record
from libo2cb.engine.o2cb.roster import Client, Roster, is_disarmed
from libo2cb.engine.port import ChannelEvent, ChannelMember, ChannelMembers, ChannelRing, Delivered, Members, Reason
from protocol.identity import Ring


def _ring(roster: Roster) -> Ring:
    """Return a roster's ring id.

    Its representative is constant: that only serves to tell concurrent rings apart, and one log has none.
    """
    return Ring(roster.ring, 1)


def members_event(old: Roster, new: Roster) -> Members:
    """Return the event for a membership change."""
    before, after = set(old.members), set(new.members)
    joined, left = tuple(sorted(after - before)), tuple(sorted(before - after))
    return Members(_ring(new), quorate=True, members=new.members, joined=joined, left=left)


def channel_events(old: Roster, record: Record, me: Client) -> Iterator[ChannelEvent]:
    """Yield the events that a record causes for a client which is on its channel after that record."""
    new = record.roster
    before, after = ({client for client in each.clients if client.channel == me.channel} for each in (old, new))
    if before != after:
        yield ChannelMembers(
            tuple(_member(client) for client in sorted(after)),
            tuple((_member(client), Reason.JOIN) for client in sorted(after - before)),
            tuple((_member(client), _why_left(client, record)) for client in sorted(before - after)),
        )
    if me not in before or old.ring != new.ring:
        yield ChannelRing(_ring(new), new.members)
    if record.sender is not None and record.sender in after:
        yield from (Delivered(_member(record.sender), message) for message in record.messages)


def _member(client: Client) -> ChannelMember:
    return ChannelMember(client.node, client.pid)


def _why_left(client: Client, record: Record) -> Reason:
    if record.roster.nodes[client.node].member:
        return Reason.LEAVE if record.writer == (client.node, client.pid) else Reason.PROCDOWN
    stopped_cleanly = record.writer[0] == client.node and is_disarmed(record.roster, client.node)
    return Reason.PROCDOWN if stopped_cleanly else Reason.NODEDOWN
