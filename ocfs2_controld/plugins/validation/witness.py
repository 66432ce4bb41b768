"""What this node sees of another node's drill: when it is lost, fenced and recovered. Pure."""

from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.state import State
from protocol.frozen import frozen, replace
from protocol.identity import Life
from protocol.validation import Account


@frozen
class Watch:
    """What this node has seen so far of another node's drill.

    Attributes:
        since: when the victim has announced it, by the controller's clock.
        fence_waits: this node fences by a plain PREEMPT, and then waits for the victim's last writes.
        key_removed: during such a fence, all disks have been read without the victim's key.
    """

    victim: Life
    since: float
    account: Account = Account(watched=True)
    fence_waits: bool = False
    key_removed: bool = False


def observe(watch: Watch, state: State, now: float) -> Watch:
    """Note when the drill's victim is first seen lost, fenced and recovered.

    Only this node's own call of the fence method counts as a fence. An operator's acknowledgement and a new boot of
    the victim also let the volume run again, but prove nothing about the method. A new boot may end the wait after a
    plain PREEMPT, though: a virtual machine reboots in less time, and could otherwise never pass the drill.
    """
    seen, elapsed = watch.account, now - watch.since
    if seen.lost is None and state.engine.up and watch.victim.node not in state.engine.members:
        seen = replace(seen, lost=elapsed)
    fence = state.fences.get(watch.victim)
    if watch.fence_waits and fence and fence.phase is FencePhase.RUNNING and not seen.result:
        watch = replace(watch, key_removed=watch.key_removed or watch.victim.node in (state.fencing.keyless or ()))
    is_back = watch.key_removed and watch.victim.node in state.engine.members  # that ends the call, as a failure
    if seen.fenced is None and fence and fence.attempts and not is_back:
        seen = replace(seen, result=fence.text, fenced=elapsed if fence.phase is FencePhase.DONE else None)
    life, _, stopped = state.last_death or (None, 0.0, None)
    if seen.lost is not None and seen.resumed is None and life == watch.victim and stopped is not None:
        seen = replace(seen, resumed=elapsed, stopped=stopped)
        if seen.fenced is None and is_back and not seen.result:
            seen = replace(
                seen, fenced=elapsed, result="cut off from the storage, and rebooted during the wait for its writes"
            )
    return replace(watch, account=seen)
