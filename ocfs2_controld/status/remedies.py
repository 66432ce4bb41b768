"""The operator's remedy for each wait; none if it ends by itself. The reasons are in reasons.py. No I/O."""

from typing import Final

from libo2cb.engine.advice import quorum_advice
from ocfs2_controld.core import votes
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.status.fencing import fence_delay
from ocfs2_controld.status.reasons import detection_wait, name_of, undelivered_for, unfenced
from protocol.identity import Life, NodeIdentity

SEE_REASON: Final = "correct the problem described in the reason"


def for_engine(state: State) -> str:
    """Return the remedy while corosync is down or inquorate."""
    engine = state.engine
    if not engine.up:
        return engine.do or state.settings.setup.start_engine
    if engine.quorate or engine.ring is None:
        return ""
    setup = state.settings.setup
    return quorum_advice(engine.votes, engine.members, (n.number for n in engine.nodes), setup.driver, setup.engine)


def for_channel(state: State, now: float) -> str:
    """Return the remedy for `reasons.exchange_wait`. A daemon that does not respond is expelled in time."""
    channel = state.channel
    if not state.engine.up:
        return for_engine(state)
    if channel.why or channel.refused:
        return SEE_REASON
    own = channel.statement_sent and channel.change is None and state.member not in channel.statements
    hangs = own and now - channel.since >= state.settings.report_after
    return for_silence(state, now - channel.since) if hangs else ""


def for_silence(state: State, seconds: float) -> str:
    """Return the remedy while corosync delivers nothing, which is normal until it has removed a failed node."""
    return "" if detection_wait(state, seconds) else state.settings.setup.revive_engine


def for_fence(state: State, life: Life, now: float) -> str:
    """Return the remedy while a failed boot is not fenced."""
    if (reason := fence_delay(state, life, now)) is not None:
        return reason.do
    if not state.has_quorum:
        return for_engine(state)
    if life.unknown and state.join_block is not None:
        return ""  # it may be healthy, and running another lock manager's daemon
    fence = state.fences.get(life)
    failed = fence is not None and fence.phase is FencePhase.FAILED
    if failed or state.settings.fencing is FencingKind.MANUAL:
        return state.settings.setup.switch_off(name_of(state, life), unseen=life.unknown)
    return ""


def for_group(state: State, fs: str, now: float) -> str:
    """Return the remedy while a mount group's START or a join waits."""
    if do := for_channel(state, now):
        return do
    if (silent := undelivered_for(state, now)) is not None:
        return for_silence(state, silent)
    if pending := unfenced(state, state.group(fs).lost):
        return for_fence(state, pending[0], now)
    if do := for_engine(state):
        return do
    local, locks = state.local(fs), state.locks
    if (obstacle := state.fencing.join_obstacle) is not None and state.me not in state.group(fs).members:
        return obstacle.do
    if not locks.connected and (local.needs or state.driver.needs_o2cb(state, fs)):
        return state.settings.setup.start("o2cb_controld")
    if any(x.key in locks.refused for x in local.needs):
        return SEE_REASON
    if do := next(filter(None, (_for_address_mismatch(state, x) for x in sorted(local.needs))), ""):
        return do
    if votes.unacknowledged(state, fs):
        return "check status there, and restart ocfs2_controld if it is hung"
    return for_refusal(state, fs)


def for_refusal(state: State, fs: str) -> str:
    """Return the remedy while the kernel refuses an operation on a filesystem's region."""
    refusal = state.local(fs).refusal
    return "" if refusal is None else state.settings.setup.for_errno(refusal[1])


def _for_address_mismatch(state: State, identity: NodeIdentity) -> str:
    """Return the remedy when a lock waits because the node reports a different address than is configured here.

    For example, A and B both have the name db1 in their nodelists, but resolve it differently.
    """
    here = state.engine.node(identity.number)
    if here is None or here.address == identity.address or identity.key in state.locks.held:
        return ""
    return (
        f"{here.name} reports the address {identity.address}, but the nodelist here has "
        f"{here.address}: make it the same on all nodes; if the address was changed, unmount on {here.name}"
    )
