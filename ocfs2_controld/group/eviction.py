"""Removing a daemon from the view (expulsion), and a node from corosync (eviction). Neither counts as fencing."""

from libo2cb.events import Event, log
from ocfs2_controld.core import votes
from ocfs2_controld.core.actions import Evict
from ocfs2_controld.core.cluster import Eviction
from ocfs2_controld.core.events import BadMessageDelivered
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from ocfs2_controld.fence import reconnect
from ocfs2_controld.group import absence, backlog
from ocfs2_controld.group.stop import exit_daemon, reset_node, stop_groups_of
from ocfs2_controld.group.views import begin_exchange
from protocol.frozen import replace
from protocol.group import Expel, ViewMember


def handle_expel(s: Step, sender: ViewMember, message: Expel) -> None:
    """Remove an expelled daemon from the view, and begin a new state exchange. If it is this one, reset or exit.

    Unlike most messages, an Expel also counts during a state exchange: it may name the member that the exchange waits
    for.
    """
    view = s.state.view
    if view is None or message.view != view or message.member not in view.members or sender not in view.members:
        return
    if _established(s.state, message.member) and not _established(s.state, sender):
        # B runs a broken build and cannot decode the messages of A or C. If a newcomer could expel members that have a
        # table, B could reset the whole cluster.
        s.do(log(Event.MESSAGE_DROPPED, "warning", peer=s.state.engine.name(sender.node), change="expel"))
        if message.member == s.state.member:
            absence.others_have_waited(s, view.members)
        return
    s.do(log(Event.EXPELLED, "error", peer=s.state.engine.name(message.member.node), cause=message.cause))
    if message.member == s.state.member:
        reset_node(s, f"expelled by {s.state.engine.name(sender.node)}: {message.cause}")
        return
    stop_groups_of(s, message.member.node, f"{s.state.engine.name(message.member.node)} was expelled: {message.cause}")
    s.state.evictions = s.state.evictions.put(
        message.member.node, Eviction(votes.eviction_time(s.state, s.now), message.cause, daemon=True)
    )
    reconnect.deny(s, message.member.node)
    channel = s.state.channel
    ignoring = channel.ignoring if _established(s.state, sender) else channel.ignoring | {message.member}
    s.state.channel = replace(channel, expelled=channel.expelled | {message.member}, ignoring=ignoring)
    begin_exchange(s)


def _established(state: State, member: ViewMember) -> bool:
    """Whether a daemon is no newcomer: it took part in the last state exchange, or has sent a table in this one."""
    present, statement = state.present.get(member.node), state.channel.statements.get(member)
    return (present is not None and present.member == member) or (statement is not None and statement.table is not None)


def settle_evictions(s: Step) -> None:
    """Have corosync evict the nodes that should have left. One node requests it, with quorum; it is not a fence.

    A's daemon hangs. It is expelled, and B and C continue, but each new CPG member would have to wait for A's Statement
    again. And if A keeps running after others have recovered it, it must get no more cluster messages. A node whose
    vote is needed stays (core/votes.py), unless this node has fenced it.
    """
    state = s.state
    if not state.evictions or not state.has_quorum:
        return
    go, needed = votes.due_evictions(state, s.now)
    own = (node for node in (*go, *needed) if state.evictions[node].fenced_here)
    for node in sorted({*own, *(go if state.is_leader else ())}):
        eviction = state.evictions[node]
        if not backlog.has_read_until(s, eviction.due):
            continue  # it may have left and booted again
        state.evictions = state.evictions.put(node, replace(eviction, due=s.now + state.settings.grace_seconds))
        s.do(
            log(Event.NODE_PUT_OUT, "warning", peer=state.engine.name(node), cause=eviction.why),
            Evict(node, eviction.why),
        )


def handle_bad_message(s: Step, event: BadMessageDelivered) -> None:
    """Expel the sender of an undecodable message. Skipping the message would make the tables diverge.

    A daemon that has no table yet is itself the incompatible one, and exits. B runs the next major version and joins a
    cluster of the old one, so neither side understands the other. If B expelled all the others, it would be alone in
    its view with corosync's quorum, and would fence them before its first mount.
    """
    peer = s.state.engine.name(event.sender.node)
    s.count("violations")
    s.do(log(Event.VIOLATION, "error", peer=peer, cause=event.why))
    view = s.state.view
    if event.sender == s.state.member or event.sender not in s.state.channel.members:
        return
    if s.state.table is None:
        why = f"this daemon cannot talk to the running cluster: a message from {peer} cannot be decoded: {event.why}"
        exit_daemon(s, why)
    elif view is not None and event.sender in view.members:
        expel(s, event.sender, f"it sent a message that cannot be decoded: {event.why}")


def expel(s: Step, member: ViewMember, cause: str) -> None:
    """Multicast that a member is expelled from this view."""
    view = s.state.view
    if view is not None:
        s.send(Expel(view, member, cause))


def expel_if_silent(s: Step, member: ViewMember, deadline: float, cause: str) -> None:
    """Expel a member whose answer was due at this deadline, once it is certain that the answer does not lie unread."""
    is_sent = any(isinstance(message, Expel) and message.member == member for message in s.state.in_flight)
    if not is_sent and backlog.has_read_until(s, deadline):
        expel(s, member, cause)
