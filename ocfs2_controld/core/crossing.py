"""Keeps a two-node cluster from losing both nodes when a partition heals while each is fencing the other. Pure.

Normally a node resets if it finds, when a partition heals, that its fence has begun, because a call to a fence device
cannot be cancelled. With two_node both sides have begun one, so both would reset, even if neither call has any effect.
That happens when one switch carries both corosync and the power controllers, and reboots. So the state exchange waits
for the outcome of the calls, and the volumes stay stopped meanwhile:

- A node whose call is running delays its Statement until the call has ended. That also keeps a rebooted target from
  registering a SCSI key that the call would remove again.
- A Statement lists only those of its sender's fences that are running or have succeeded. A failed one resets nobody.
- A node that may be the target of such a call sets `patient` in its Statement. It promises not to expel its peer for
  the delay. Without that promise only a SCSI fence delays the Statement, and only for half of the grace time.
"""

from ocfs2_controld.core.answers import FENCE_CALL_SECONDS
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.settings import FencingKind
from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import needs_fence
from protocol.frozen import FrozenMap, replace
from protocol.group import GroupTable
from protocol.identity import Life


def is_patient(state: State) -> bool:
    """Whether this node gives the other of two extra time for its Statement, because that one may be fencing it.

    The other node sends its Statement only when its fence call has ended, and must not be expelled for that.
    """
    if not state.engine.two_node or state.table is None or state.settings.fencing is not FencingKind.AUTOMATIC:
        return False
    if len(state.present) == 1 and state.fencing.effect.askable and state.fencing.keyless is None:
        return True  # a peer behind closed ports keeps trying, since only its own call tells it that they are closed
    seen = {*state.last_ring, *(life.node for life in state.fencing.machines)}  # by this daemon or its predecessor
    return any(x.node in seen for x in (*needs_fence(state.table), *state.table.unseen))


def statement_due(state: State) -> float | None:
    """Return until when this daemon holds back its Statement, because it is fencing a node that has rejoined.

    None means that it does not. The wait ends earlier if the call to the fence device does.
    """
    channel, keyless = state.channel, state.fencing.keyless
    if channel.statement_sent or not state.fences:
        return None
    targets = {life.node for life, fence in state.fences.items() if fence.phase is FencePhase.RUNNING}
    targets -= state.fencing.held  # their key is gone, so the disks have decided; such a call can last for hours
    undecided = [member for member in channel.members if member.node in targets]
    # A peer expels nobody before it has sent its own Statement.
    waiting = (m for m in undecided if m not in channel.statements or channel.statements[m].patient)
    if state.engine.two_node and any(m not in channel.expelled for m in waiting):
        return channel.since + FENCE_CALL_SECONDS
    return channel.since + state.settings.grace_seconds / 2 if undecided and keyless is not None else None


def table_for_statement(state: State) -> GroupTable | None:
    """Return the table for this daemon's Statement. Of its own fences, it lists only those that run or have succeeded.

    A node resets if a Statement lists its fence as begun, so a fence that can have no effect is left out. One case is a
    call that has failed, if the network is back before the message FenceFailed has been delivered. Another is an
    announcement that reached only its sender, and too late for a call to follow (fence/timing.py).

    The fence of a member that hangs the others (fence/stuck.py) starts without an announcement. It is added here once
    its target has left the view. Otherwise the lowest node would begin a second fence of that target.
    """
    table = state.table
    if table is None or not (table.begun or state.fences):
        return table
    begun = {life: by for life, by in table.begun.items() if by != state.member or _has_effect(state, life)}
    here = {member.node for member in state.view.members} if state.view else set()
    begun |= {life: state.member for life, fence in state.fences.items() if fence.stuck and life.node not in here}
    return replace(table, begun=FrozenMap(begun))


def _has_effect(state: State, life: Life) -> bool:
    fence = state.fences.get(life)
    return fence is not None and fence.is_acting
