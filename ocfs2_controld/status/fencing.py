"""Explains why a failed node is not being fenced despite quorum, and what the operator can do. No I/O."""

import shlex

from libo2cb.status.reason import FENCE_HELD, JOINS_BLOCKED, Reason, action, waiting
from ocfs2_controld.core.events import FencingReadiness
from ocfs2_controld.core.fence_conditions import FenceObstacle, fence_obstacles
from ocfs2_controld.core.fencing import CALL, HELD_WRITE, Hold, HoldCause
from ocfs2_controld.core.machines import is_displaced, name_of
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import needs_fence
from protocol.group import Group
from protocol.identity import Life

_JOIN_DELAYS = (HoldCause.QUORUM_REGAINED, HoldCause.UNOBSERVED)
_SHOWN_FIRST = (FenceObstacle.NAME_TAKEN, FenceObstacle.NOT_DUE, FenceObstacle.VOTES_LOWERED)
"""Their order matters to the operator: nobody should be asked to power off a node that is about to come back."""


def join_obstacle(state: State) -> Reason | None:
    """Return why this node's fencing keeps it from joining mount groups; None if it does not."""
    obstacle = state.fencing.join_obstacle
    return None if obstacle is None else _unready(state, obstacle, obstacle.why)


def _unready(state: State, obstacle: FencingReadiness, why: str) -> Reason:
    if state.fencing.self_fenced:
        return action("self_fenced", why, obstacle.do)
    if obstacle.method == CALL:
        return waiting("fence_call_pending", why)
    if obstacle.method == HELD_WRITE:
        return waiting("write_held", why)
    return action("fencing_not_ready", why, obstacle.do) if obstacle.do else waiting("fencing_starting", why)


def self_check_wait(state: State, g: Group, now: float) -> Reason | None:
    """Return the wait for a member that has to ask its own ports and keys; None if there is none."""
    check, me = state.fencing.self_check, state.engine.local
    awaited = [x.node for x in g.members if x.node in check.awaited]
    if not awaited:
        return None
    who = "this node" if me in awaited else state.engine.name(awaited[0])
    why = f"an answer from the fence devices of {who}, which may have been fenced while it was away"
    since = max(check.since, state.engine.quorate_since or 0.0)
    if me in awaited and check.unsure and check.silence:
        why = f"{why}: {check.silence}"
    elif not state.has_quorum or now < since + state.settings.grace_seconds:
        return waiting("own_fence_check", why)
    if me not in awaited:
        repair = f"see ocfs2_ctl status on {who}"
    else:
        repair = "run ocfs2_ctl fence unfence" if state.fencing.key_lost else "restore its access to those devices"
    return action("own_fence_unknown", why, f"{repair}; or reset {who} with reboot -ff, and let it boot")


def fence_delay(state: State, life: Life, now: float) -> Reason | None:
    """Return what holds back the fence of this boot; None if it is in progress or only awaits its normal turn."""
    unmet = tuple(fence_obstacles(state, life, now))
    if state.fencing.self_fenced and (obstacle := state.fencing.fence_obstacle):
        return _unready(state, obstacle, obstacle.why)
    if FenceObstacle.NO_QUORUM in unmet or _under_way(state, life):
        return None
    if state.settings.fencing is not FencingKind.AUTOMATIC and is_displaced(state, life):
        return _name_taken(state, life)  # an operator would switch the wrong machine off, as a device would
    reasons = (_worded(state, life, each, now) for each in dict.fromkeys((*_SHOWN_FIRST, *unmet)) if each in unmet)
    return next(filter(None, reasons), None)


def _worded(state: State, life: Life, obstacle: FenceObstacle, now: float) -> Reason | None:
    """Return the reason for an obstacle; None if it is no delay of this fence, for example because a peer will act."""
    name, manual = name_of(state, life), state.settings.fencing is FencingKind.MANUAL
    nobody_else = not manual and state.fencer in (0, state.engine.local)
    match obstacle:
        case FenceObstacle.NAME_TAKEN:
            return _name_taken(state, life)
        case FenceObstacle.NOT_DUE:
            return _not_due(state, life, now)
        case FenceObstacle.VOTES_LOWERED:
            why = f"expected votes were lowered, so {name} may be running with quorum and is not fenced automatically"
            do = f"if {name} is powered off: ocfs2_ctl fence ack {shlex.quote(name)}"
            if state.settings.fencing is FencingKind.AUTOMATIC and state.fencing.fence_obstacle is None:
                do += f"; to fence it from here: ocfs2_ctl fence now {shlex.quote(name)}"
            return action("votes_lowered", why, do)
        case FenceObstacle.UNABLE:
            own = state.fencing.fence_obstacle
            return _unready(state, own, f"this node cannot fence {name}: {own.why}") if own and nobody_else else None
        case FenceObstacle.JOINS_BLOCKED:
            why = f"{name} is absent, and is not fenced while this node may join no lockspace"
            return waiting(JOINS_BLOCKED, why) if nobody_else else None
        case FenceObstacle.NO_QUORUM | FenceObstacle.OTHER_FENCER | FenceObstacle.NODE_BUSY:
            return None


def _name_taken(state: State, life: Life) -> Reason:
    name = name_of(state, life)
    why = f"another machine has taken the name or address of {name}, and the one that failed may still write"
    return action("node_replaced", why, f"power the former {name} off, then: ocfs2_ctl fence ack {shlex.quote(name)}")


def _not_due(state: State, life: Life, now: float) -> Reason | None:
    hold, manual = state.hold_on(life.node), state.needs_acknowledgement
    # The join delay has its own messages, and never delays the request for an acknowledgement.
    join_delay = hold is not None and hold.cause in _JOIN_DELAYS and (manual or life.unknown)
    until = state.reconnect_ends(life.node)
    if hold is not None and hold.until > now and (until > now or not join_delay):
        return waiting(FENCE_HELD, _hold_reason(state, life, Hold(max(hold.until, until), hold.cause), now))
    if until > now:
        name, deadline = name_of(state, life), _deadline(state, life, until, now)
        return waiting(FENCE_HELD, f"{name} has time to reconnect; {deadline} unless it comes back first")
    if life.node in state.last_ring and (until := state.grace_ends(life.node, now)) > now:
        name, deadline = name_of(state, life), _deadline(state, life, until, now)
        return waiting(FENCE_HELD, f"{name} is a member again; {deadline} unless its ocfs2_controld answers first")
    return None


def is_deferred(state: State, life: Life, now: float) -> bool:
    """Whether nothing waits for the fence of this unseen node. The next first mount starts it, without an operator."""
    table = state.table
    if table is None or life not in table.unseen or state.needs_acknowledgement:
        return False
    wanted = any(x.node == life.node for x in needs_fence(table)) or any(state.driver.pending_mounts(state))
    since = state.engine.quorate_since if state.has_quorum else None
    due = (
        since is not None and since + state.settings.join_delay_seconds <= now and fence_delay(state, life, now) is None
    )
    return due and not wanted and life.node not in state.engine.members


def deferred_notes(state: State, now: float) -> list[str]:
    """One note for each node whose fence is deferred."""
    names = {name_of(state, x) for x in (state.table.unseen if state.table else ()) if is_deferred(state, x, now)}
    return [f"{name} is absent, and is fenced before the next first mount of a volume" for name in sorted(names)]


def _under_way(state: State, life: Life) -> bool:
    here = any(x.node == life.node and fence.is_acting for x, fence in state.fences.items())
    return here or (state.table is not None and any(x.node == life.node for x in state.table.begun))


def _hold_reason(state: State, life: Life, hold: Hold, now: float) -> str:
    name = name_of(state, life)
    cause = {
        HoldCause.PEER_RESTART: f"{name}'s corosync was stopped",
        HoldCause.OWN_RESTART: f"{name} has not been seen since corosync was restarted here",
        HoldCause.QUORUM_REGAINED: f"{name} was lost together with quorum",
        HoldCause.UNOBSERVED: f"{name} has not been seen since ocfs2_controld was restarted",
    }[hold.cause]
    return f"{cause}; {_deadline(state, life, hold.until, now)} unless it comes back first"


def _deadline(state: State, life: Life, until: float, now: float) -> str:
    fence = state.fences.get(life)
    left = max(until, 0.0 if fence is None else fence.due) - now
    verb = "has to be fenced" if state.needs_acknowledgement else "is fenced"
    return f"it {verb} in {left:.0f} s"
