"""What to do about a dlm_controld on another node. Pure.

A runs these daemons and B runs dlm_controld. Neither hears of the other's lockspaces, so each mounts one volume as its
only member, and they destroy it. Nothing in the kernel or on the disk prevents that. So this daemon is a member of
dlm_controld's own group, where corosync decides who came first, and it joins no lockspace unless all members are ours.
"""

from dataclasses import replace
from typing import TypeAlias

from libo2cb.engine.port import ChannelDown, ChannelEvent, ChannelMember, ChannelMembers, Delivered
from ocfs2_controld.core.events import NOT_LOOKED
from ocfs2_controld.core.state import State
from protocol.dlm_controld import OURS, running_version
from protocol.frozen import frozen


@frozen
class Rivals:
    """What is known of dlm_controld's group.

    Attributes:
        inside: this daemon is in it, or is joining it.
        members: who is in it; None while that is not known.
        ours: those of them that have been on our own channel.
        starting: dlm_controlds that wait for a handshake.
        running: those that serve mounts.
        evicted: those of these whose node the engine was asked to evict.
        changing: nodes of the cluster that have run dlm_controld, and do not run our daemon yet.
    """

    inside: bool = True
    members: frozenset[ChannelMember] | None = None
    ours: frozenset[ChannelMember] = frozenset()
    starting: frozenset[ChannelMember] = frozenset()
    running: frozenset[ChannelMember] = frozenset()
    evicted: frozenset[ChannelMember] = frozenset()
    changing: frozenset[int] = frozenset()


@frozen
class TurnAway:
    """Say the handshake that ends the starting dlm_controld of this node."""

    node: int


@frozen
class EvictRival:
    """Have the engine evict this node."""

    node: int


RivalAction: TypeAlias = TurnAway | EvictRival


def heard(known: Rivals, event: ChannelEvent) -> Rivals:
    """An event of the group. From outside, each look at its members is one."""
    match event:
        case ChannelDown():
            return Rivals()
        case ChannelMembers() if not known.inside and known.running.isdisjoint(event.members):
            # Others may have started meanwhile: only a member hears what they are.
            return Rivals(changing=known.changing)
        case ChannelMembers():
            now = frozenset(event.members)
            kept = (known.ours & now, known.starting & now, known.running & now, known.evicted & now)
            return Rivals(known.inside, now, *kept, known.changing)
        case Delivered(sender, payload) if running_version(payload) == 0:
            return replace(known, starting=known.starting | {sender})
        case Delivered(sender, payload) if running_version(payload) not in {None, OURS}:
            return replace(known, starting=known.starting - {sender}, running=known.running | {sender})
        case _:
            return known


def decide(known: Rivals, state: State) -> tuple[Rivals, list[RivalAction]]:
    """What follows from that, and from the state of the daemon."""
    ours = {ChannelMember(each.node, each.pid) for each in state.channel.members}
    # B's dlm_controld, the last one, is stopped, and its operator is about to start ours. A mount on A just now would
    # have B fenced, as a node that was never seen.
    changing = (known.changing | {each.node for each in known.running}) & state.engine.members
    known = replace(known, ours=known.ours | ours, changing=changing - {each.node for each in ours})
    if not known.running:
        if not state.engine.local:
            return known, []
        return replace(known, starting=frozenset()), [TurnAway(each.node) for each in sorted(known.starting)]
    if not any(local.region for local in state.locals.values()):
        # B and C run dlm_controld, and C dies. B leaves the fence to the lowest member of the group, which is A, and
        # waits for good. So A watches from outside.
        return replace(known, inside=False), []
    # A has a volume mounted. B boots, and its dlm_controld starts before its corosync has found A: nobody turns it
    # away. It would mount the volume, or fence A as a node that it has never seen. It ends with its corosync.
    new = known.running - known.evicted if state.good else frozenset()
    return replace(known, evicted=known.evicted | new), [EvictRival(each.node) for each in sorted(new)]


def bar(known: Rivals, state: State) -> tuple[str, bool]:
    """Why this node may join no lockspace, if so; and whether that is sure, so that a mount need not wait."""
    if known.members is None:
        return NOT_LOOKED, False
    nodes = ", ".join(state.engine.name(each.node) for each in sorted(known.running or known.members - known.ours))
    if known.running:
        return f"dlm_controld runs on {nodes}, and two lock managers destroy a volume: stop it on every node", True
    if known.changing:
        nodes = ", ".join(map(state.engine.name, sorted(known.changing)))
        return f"{nodes}: dlm_controld has ended there; start o2cb_controld and ocfs2_controld", False
    return (f"{nodes}: dlm_controld may be running there; stop it" if nodes else ""), False
