"""The earliest time at which a failed node may be fenced. Pure.

Waiting is always safe for the data: the node's mount groups are stopped meanwhile, as in a partition that may heal.
Each wait here spares a healthy node, and each is bounded. `fence ack` and `fence now` skip all of them.
fence/timing.py and fence/reconnect.py record the holds that are read here.
"""

from libo2cb.fence.two_nodes import survivor
from ocfs2_controld.core.state import State
from protocol.identity import Life


def due_at(state: State, life: Life, now: float) -> float:
    """Return the earliest time at which this boot may be fenced.

    A device acts on a node, not on a boot. B fails and reboots; it is in the ring again, and its daemon is about to
    report the new boot. Powering B off now would kill the wrong boot, so B gets the grace time from its return. An
    unseen node gets the join delay, since it may only be slow to start. That does not apply to the other of two nodes
    if this one has seen it leave.
    """
    engine, settings = state.engine, state.settings
    due = max(now, state.grace_ends(life.node, now), state.reconnect_ends(life.node))
    peer_was_seen_leaving = engine.two_node and left_a_quorum(state, life.node)
    if life.unknown and engine.quorate_since is not None and not peer_was_seen_leaving:
        due = max(due, engine.quorate_since + settings.join_delay_seconds)
    if (hold := state.hold_on(life.node)) is not None:
        due = max(due, hold.until)
    return max(due, _after_delay(state, life, now))


def left_a_quorum(state: State, node: int) -> bool:
    """Whether this node had quorum when it saw the other one leave, and has exchanged no Statement with it since.

    In that case it is the other node that has failed. Without quorum, it may be this one that was cut off.
    """
    left, spoke = state.engine.left_at.get(node), state.last_ring.get(node)
    return left is not None and spoke is not None and left > spoke


def has_head_start(state: State, node: int) -> bool:
    """Whether this is the one of two nodes that is meant to win a fence race, because the other delays its fence."""
    engine, settings = state.engine, state.settings
    if not (settings.fence_delay_seconds and engine.two_node):
        return False
    return node == survivor({n.number: n.name for n in engine.nodes}, settings.survivor)


def _after_delay(state: State, life: Life, now: float) -> float:
    """Return when the delay for fencing the preferred survivor of two nodes ends; `now` for any other target.

    This is what pcmk_delay_base does in Pacemaker. The link between A and B fails. With two_node each has quorum and
    would power the other off. So B waits, and if A is alive, B is off before the wait ends. A may have to wait too
    before it fences B, for example for a restart of corosync, so B's delay counts from the latest moment at which A may
    begin.
    """
    engine, settings = state.engine, state.settings
    if life.node in engine.members or not has_head_start(state, life.node):
        return now
    fence = state.fences.get(life)
    begins = max(now if fence is None else fence.since, engine.gone_at.get(life.node, 0.0))
    if (hold := state.hold_on(life.node)) is not None:
        begins = max(begins, hold.until)
    if life.unknown and engine.quorate_since is not None:
        begins = max(begins, engine.quorate_since + settings.join_delay_seconds)
    if life.node not in state.last_ring and engine.quorate_since is not None and state.locals:
        # This daemon has just started. A may have seen its predecessor leave, and be holding our fence.
        begins = max(begins, engine.quorate_since + settings.restart_seconds)
    return begins + settings.fence_delay_seconds
