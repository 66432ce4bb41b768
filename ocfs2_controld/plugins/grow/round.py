"""One request to refresh, on the node that asks: whose answer it needs, and what comes of the answers. Pure."""

from collections.abc import Iterable
from dataclasses import replace
from errno import EAGAIN, EHOSTDOWN, EIO, ETIMEDOUT

from libo2cb.engine.port import ChannelMember
from ocfs2_controld.core.state import State
from protocol.frozen import frozen
from protocol.grow import SECONDS, Refresh


@frozen
class RefreshRound:
    """The daemons that were asked, and those of them that have not answered."""

    asked: frozenset[ChannelMember]
    owing: frozenset[ChannelMember]


@frozen
class RefreshEnd:
    """The STATUS for ocfs2_grow: 0 and the nodes that have answered, or an errno and the reason."""

    code: int
    text: str


def _names(state: State, nodes: Iterable[int]) -> str:
    return ", ".join(map(state.engine.name, sorted(nodes)))


def begin(state: State, request: Refresh, members: frozenset[ChannelMember]) -> RefreshRound | RefreshEnd:
    """Ask all daemons on the channel, if nobody else can have the volume.

    B has the volume active and not mounted. Left out, it would mount the grown filesystem on a device of the old size.
    So the members of the volume group's lockspace count as those of the filesystem's do.
    """
    if not (state.good and state.complete and members):
        return RefreshEnd(EAGAIN, "this node has no quorum, or the cluster is changing: see ocfs2_hb_ctl -I")
    groups = (state.group(request.lockspace), state.group(request.group))
    if lost := {life.node for group in groups for life in group.lost}:
        return RefreshEnd(EAGAIN, f"the recovery of {_names(state, lost)} is not over: see ocfs2_hb_ctl -I")
    users = {life.node for group in groups for life in group.members}
    if absent := users - {each.node for each in members}:
        return RefreshEnd(EHOSTDOWN, f"{_names(state, absent)} cannot refresh it: start ocfs2_controld there")
    return RefreshRound(members, members)


def answered(state: State, asking: RefreshRound, sender: ChannelMember, problem: str) -> RefreshRound | RefreshEnd:
    """A daemon has answered."""
    if problem:
        return RefreshEnd(EIO, f"{state.engine.name(sender.node)} cannot refresh it: {problem}")
    if owing := asking.owing - {sender}:
        return replace(asking, owing=owing)
    return RefreshEnd(0, _names(state, (each.node for each in asking.asked)))


def changed(state: State, asking: RefreshRound, members: frozenset[ChannelMember]) -> RefreshRound | RefreshEnd:
    """The channel has other members. A daemon that is gone may have left its node mounted, at the old size."""
    if gone := {each.node for each in asking.owing - members}:
        return RefreshEnd(EHOSTDOWN, f"the daemon of {_names(state, gone)} went away before it had refreshed it")
    return asking


def overdue(state: State, asking: RefreshRound) -> RefreshEnd:
    """The time is over."""
    late = _names(state, (each.node for each in asking.owing))
    return RefreshEnd(ETIMEDOUT, f"{late} did not refresh it in {SECONDS} s: look for an lvchange that hangs there")
