"""Explains why a failed node is not being fenced despite quorum, and what the operator can do. No I/O."""

import shlex

from libo2cb.status.reason import FENCE_HELD, Reason, action, waiting
from ocfs2_controld.core import votes
from ocfs2_controld.core.events import FencingReadiness
from ocfs2_controld.core.fencing import CALL, Hold, HoldCause
from ocfs2_controld.core.machines import is_displaced, name_of
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import needs_fence
from protocol.group import Group
from protocol.identity import Life

_JOIN_DELAYS = (HoldCause.QUORUM_REGAINED, HoldCause.UNOBSERVED)


def join_obstacle(state: State) -> Reason | None:
    """Return why this node's fencing keeps it from joining mount groups; None if it does not."""
    obstacle = state.fencing.join_obstacle
    return None if obstacle is None else _unready(state, obstacle, obstacle.why)


def _unready(state: State, obstacle: FencingReadiness, why: str) -> Reason:
    if state.fencing.self_fenced:
        return action("self_fenced", why, obstacle.do)
    if obstacle.method == CALL:
        return waiting("fence_call_pending", why)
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
    name, obstacle = name_of(state, life), state.fencing.fence_obstacle
    if obstacle is not None and state.fencing.self_fenced:
        return _unready(state, obstacle, obstacle.why)
    if not state.has_quorum or _under_way(state, life):
        return None
    if is_displaced(state, life):
        why = f"another machine has taken the name or address of {name}, and the one that failed may still write"
        return action(
            "node_replaced", why, f"power the former {name} off, then: ocfs2_ctl fence ack {shlex.quote(name)}"
        )
    manual = state.settings.fencing is FencingKind.MANUAL
    hold = state.hold_on(life.node)
    # The join delay has its own messages, and never delays the request for an acknowledgement.
    join_delay = hold is not None and hold.cause in _JOIN_DELAYS and (manual or life.unknown)
    if hold is not None and hold.until > now and not join_delay:
        return waiting(FENCE_HELD, _hold_reason(state, life, hold, now))
    if life.node in state.last_ring and (until := state.grace_ends(life.node, now)) > now:
        deadline = _deadline(state, life, until, now)
        return waiting(FENCE_HELD, f"{name} is a member again; {deadline} unless its ocfs2_controld answers first")
    if votes.votes_lowered(state):
        why = f"expected votes were lowered, so {name} may be running with quorum and is not fenced automatically"
        do = f"if {name} is powered off: ocfs2_ctl fence ack {shlex.quote(name)}"
        if state.settings.fencing is FencingKind.COMMAND:
            do += f"; to fence it from here: ocfs2_ctl fence now {shlex.quote(name)}"
        return action("votes_lowered", why, do)
    if obstacle is not None and not manual and state.fencer in (0, state.engine.local):
        return _unready(state, obstacle, f"this node cannot fence {name}: {obstacle.why}")
    return None


def is_deferred(state: State, life: Life, now: float) -> bool:
    """Whether nothing waits for the fence of this unseen node. The next first mount starts it, without an operator."""
    table = state.table
    if table is None or life not in table.unseen or state.settings.fencing is FencingKind.MANUAL:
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
    verb = "has to be fenced" if state.settings.fencing is FencingKind.MANUAL else "is fenced"
    return f"it {verb} in {left:.0f} s"
