"""What this node sees of another node's drill: when it is lost, fenced and recovered. Pure."""

from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.state import State
from protocol.frozen import frozen, replace
from protocol.identity import Life
from protocol.validation import Account


@frozen
class Watch:
    """One drill. `since` is when the victim has announced it, by the controller's clock."""

    victim: Life
    since: float
    account: Account = Account(watched=True)


def observe(watch: Watch, state: State, now: float) -> Watch:
    """Note what has happened for the first time.

    Only this node's own call of the fence method counts as a fence. An operator's acknowledgement and a new boot of
    the victim also let the volume run again, but prove nothing about the method.
    """
    seen, elapsed = watch.account, now - watch.since
    if seen.lost is None and state.engine.up and watch.victim.node not in state.engine.members:
        seen = replace(seen, lost=elapsed)
    if seen.fenced is None and (fence := state.fences.get(watch.victim)) and fence.attempts:
        seen = replace(seen, result=fence.text, fenced=elapsed if fence.phase is FencePhase.DONE else None)
    life, _, stopped = state.last_death or (None, 0.0, None)
    if seen.lost is not None and seen.resumed is None and life == watch.victim and stopped is not None:
        seen = replace(seen, resumed=elapsed, stopped=stopped)
    return replace(watch, account=seen)
