"""Rules for fencing that leaves its target running, as SCSI reservations do. Pure.

A node whose fence has begun does not continue when the partition heals, because a power fence cannot be cancelled. With
two nodes that would reset both: A has removed B's key, B has not noticed and is trying to remove A's, and the network
heals. But the disk refuses a node without a key, so B's attempt can only fail. Hence:

- A Statement lists the nodes whose key is gone while the sender's own is present. Their pending fences of the sender
  are stale (group/reconcile.py).
- A node whose fence call is running delays its Statement to the target until the disk has decided.
- A call that has failed is not reported as pending.
"""

from libo2cb.events import Event, log
from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.events import FencingReadiness, KeysRead
from ocfs2_controld.core.state import State
from ocfs2_controld.core.step import Step
from protocol.frozen import FrozenMap, replace
from protocol.group import GroupTable
from protocol.identity import Life


def self_fenced(s: Step, why: str) -> None:
    """Note for the rest of this boot that this node is fenced."""
    if not s.state.fencing.self_fenced:
        s.state.fencing = replace(s.state.fencing, self_fenced=why, blocked_since=s.now)
        s.do(log(Event.SELF_FENCED, "error", cause=why))
        s.dirty.update(s.state.locals)


def readiness_reported(s: Step, report: FencingReadiness) -> None:
    """Note whether a fence method is ready."""
    fencing = s.state.fencing
    unready = fencing.unready.put(report.method, report) if report.why else fencing.unready.without(report.method)
    if unready != fencing.unready:
        since = s.now if fencing.join_obstacle is None else fencing.blocked_since
        s.state.fencing = replace(fencing, unready=unready, blocked_since=since)
        s.dirty.update(s.state.locals)


def keys_read(s: Step, keys: KeysRead) -> None:
    """Note whose key is gone."""
    keyless = keys.removed if s.state.engine.local in keys.registered else frozenset()
    if keyless != s.state.fencing.keyless:
        s.state.fencing = replace(s.state.fencing, keyless=keyless)


def disks_tested(s: Step, join: float) -> None:
    """Let the joins go ahead that have waited for the test of the connections."""
    tested = s.state.fencing.disks_tested
    if tested is None or tested < join:
        s.state.fencing = replace(s.state.fencing, disks_tested=join)
        s.dirty.update(s.state.locals)


def fence_begins(s: Step, node: int) -> None:
    """Forget what an earlier read has shown of the target: it may have registered since."""
    if keyless := s.state.fencing.keyless:
        s.state.fencing = replace(s.state.fencing, keyless=keyless - {node})


def key_removed(s: Step, node: int) -> None:
    """Note a fence that has succeeded, without waiting for the next read."""
    s.state.fencing = replace(s.state.fencing, keyless=(s.state.fencing.keyless or frozenset()) | {node})


def statement_due(state: State) -> float | None:
    """Return until when this daemon delays its Statement; None if it does not.

    A and B fence each other, and the network heals while both keys are still present. If both sent their Statements
    now, both would reset. The delay ends well before the grace time, after which the others expel a silent daemon.
    """
    keyless = state.fencing.keyless
    if keyless is None or state.channel.statement_sent:
        return None
    targets = {life.node for life, fence in state.fences.items() if fence.phase is FencePhase.RUNNING}
    undecided = any(member.node in targets - keyless for member in state.channel.members)
    return state.channel.since + state.settings.grace_seconds / 2 if undecided else None


def table_for_statement(state: State) -> GroupTable | None:
    """Return the table for this daemon's Statement, without the fences that it has announced but is not running.

    One switch carries both corosync and iSCSI, and reboots. Both nodes' calls fail, and the network is back before
    their FenceFailed has been delivered.
    """
    table = state.table
    if table is None or not table.begun or state.fencing.keyless is None:
        return table
    begun = {life: by for life, by in table.begun.items() if by != state.member or _has_effect(state, life)}
    return replace(table, begun=FrozenMap(begun))


def _has_effect(state: State, life: Life) -> bool:
    fence = state.fences.get(life)
    return fence is not None and fence.phase in (FencePhase.RUNNING, FencePhase.DONE)
