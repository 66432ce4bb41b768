"""Decides what to do about a dlm_controld on another node. No I/O.

A runs these daemons and B runs dlm_controld. Neither knows the other's lockspaces, so each mounts one volume as its
only member, and they destroy it. Nothing in the kernel or on the disk prevents that. So this daemon is a member of
dlm_controld's CPG group, where corosync decides who came first, and joins no lockspace unless all members are ours.
"""

from dataclasses import replace
from typing import TypeAlias

from libo2cb.engine.port import ChannelDown, ChannelEvent, ChannelMember, ChannelMembers, Delivered
from ocfs2_controld.core.events import NOT_CHECKED
from ocfs2_controld.core.state import State
from protocol.dlm_controld import UNSUPPORTED_MAJOR, running_version
from protocol.frozen import frozen


@frozen
class GuardState:
    """What is known of dlm_controld's group.

    Attributes:
        joined: this daemon is in it, or is joining it.
        members: who is in it; None while that is not known.
        ours: those of them that have been on our own channel.
        starting: dlm_controlds that wait for a handshake.
        running: those that serve mounts.
        evicted: those of these whose node corosync was asked to evict.
        migrating: nodes of the cluster that have run dlm_controld, and do not run our daemon yet.
    """

    joined: bool = True
    members: frozenset[ChannelMember] | None = None
    ours: frozenset[ChannelMember] = frozenset()
    starting: frozenset[ChannelMember] = frozenset()
    running: frozenset[ChannelMember] = frozenset()
    evicted: frozenset[ChannelMember] = frozenset()
    migrating: frozenset[int] = frozenset()


@frozen
class RejectStart:
    """Send the handshake that makes this node's starting dlm_controld exit."""

    node: int


@frozen
class EvictNode:
    """Have corosync evict this node."""

    node: int


GuardAction: TypeAlias = RejectStart | EvictNode


def handle_event(known: GuardState, event: ChannelEvent) -> GuardState:
    """Apply an event of the group. While we are not a member, each poll of its members is one."""
    match event:
        case ChannelDown():
            return GuardState()
        case ChannelMembers() if not known.joined and known.running.isdisjoint(event.members):
            # Others may have started meanwhile: only a member can tell what they are.
            return GuardState(migrating=known.migrating)
        case ChannelMembers():
            now = frozenset(event.members)
            kept = (known.ours & now, known.starting & now, known.running & now, known.evicted & now)
            return GuardState(known.joined, now, *kept, known.migrating)
        case Delivered(sender, payload) if running_version(payload) == 0:
            return replace(known, starting=known.starting | {sender})
        case Delivered(sender, payload) if running_version(payload) not in {None, UNSUPPORTED_MAJOR}:
            return replace(known, starting=known.starting - {sender}, running=known.running | {sender})
        case _:
            return known


def decide(known: GuardState, state: State) -> tuple[GuardState, list[GuardAction]]:
    """Return the next state and the actions, given the controller's state."""
    ours = {ChannelMember(each.node, each.pid) for each in state.channel.members}
    # B's dlm_controld, the last one, is stopped, and its operator is about to start ours. A mount on A now would
    # have B fenced, as a node that was never seen.
    migrating = (known.migrating | {each.node for each in known.running}) & state.engine.members
    known = replace(known, ours=known.ours | ours, migrating=migrating - {each.node for each in ours})
    if not known.running:
        if not state.engine.local:
            return known, []
        return replace(known, starting=frozenset()), [RejectStart(each.node) for each in sorted(known.starting)]
    if not any(local.region for local in state.locals.values()):
        # B and C run dlm_controld, and C dies. B leaves the fence to the lowest member of the group, which is A, and
        # waits for good. So A watches from outside.
        return replace(known, joined=False), []
    # A has a volume mounted. B boots, and its dlm_controld starts before its corosync has found A: nobody rejects
    # it. It would mount the volume, or fence A as a node that it has never seen. It ends with its corosync.
    new = known.running - known.evicted if state.has_quorum else frozenset()
    return replace(known, evicted=known.evicted | new), [EvictNode(each.node) for each in sorted(new)]


def join_block(known: GuardState, state: State) -> tuple[str, bool]:
    """Return why joins are blocked (empty if they are not), and whether a mount should fail rather than wait."""
    if known.members is None:
        return NOT_CHECKED, False
    nodes = ", ".join(state.engine.name(each.node) for each in sorted(known.running or known.members - known.ours))
    if known.running:
        do = "unmount there, then stop it on every node"
        return f"dlm_controld runs on {nodes}, and two lock managers destroy a volume: {do}", True
    if known.migrating:
        nodes = ", ".join(map(state.engine.name, sorted(known.migrating)))
        return f"{nodes}: dlm_controld has exited there; start o2cb_controld and ocfs2_controld", False
    return (f"{nodes}: dlm_controld may be running there; unmount there, then stop it" if nodes else ""), False
