"""`dlm_tool status`: quorum, and when each node joined, left, failed and was fenced. No I/O."""

from collections import defaultdict
from dataclasses import dataclass

from ocfs2_controld.core.cluster import FencePhase
from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import needs_fence
from protocol import dlm_tool as wire
from protocol.dlm_tool import StatusKind
from protocol.identity import Life


@dataclass(slots=True)
class _Times:
    """Seconds since boot; 0 for never."""

    added: int = 0
    removed: int = 0
    failed: int = 0
    fenced: int = 0
    fenced_by: int = 0


class NodeTimes:
    """The history of the nodes since this daemon started. The controller keeps none."""

    def __init__(self) -> None:
        self._times: defaultdict[int, _Times] = defaultdict(_Times)
        self._seen: tuple[object, object] = (None, None)
        self._present: set[int] = set()
        self._unfenced: tuple[Life, ...] = ()

    def update(self, state: State, now: int) -> None:
        """Record the changes since the last state."""
        members, table = state.channel.members, state.table
        if members is not self._seen[0]:
            before, self._present = self._present, {each.node for each in members}
            for node in self._present - before:
                self._times[node].added = now
            for node in before - self._present:
                self._times[node].removed = now
        if table is not self._seen[1] and table is not None:
            earlier, self._unfenced = set(self._unfenced), needs_fence(table)
            for life in set(self._unfenced) - earlier:
                self._times[life.node].failed = now
            for life in earlier.intersection(table.fenced):
                self._times[life.node].fenced, self._times[life.node].fenced_by = now, state.leader
        self._seen = (members, table)

    def records(self, state: State, now: int, booted: int) -> bytes:
        """Return the answer to STATUS. `booted` is the time of day at which `now` was 0."""
        engine, channel = state.engine, state.channel
        daemon = {
            "member_count": len(self._present),
            "daemon_ringid": channel.ring.sequence if channel.ring else 0,
            "cluster_ringid": engine.ring.sequence if engine.ring else 0,
            "quorate": engine.up and engine.quorate,
            "fence_in_progress_unknown": state.table is None,
            "monotime": now,
        }
        unseen = {life.node for life in state.table.unseen} if state.table is not None else set()
        unfenced = {life.node for life in self._unfenced}
        # If not all nodes fit, those in trouble come first.
        nodes = sorted({*self._times, *unseen}, key=lambda node: (node not in unfenced, node in self._present, node))
        records = [wire.status(StatusKind.DAEMON, engine.local, daemon)]
        for node in sorted(nodes[: wire.MAX_NODES]):
            fields = self._fields(state, node, booted)
            records.append(wire.status(StatusKind.NODE, node, fields))
            if node in unseen and not fields["add_time"]:
                records.append(wire.status(StatusKind.UNSEEN, node, fields))
        return b"".join(records)

    def _fields(self, state: State, node: int, booted: int) -> dict[str, int | str]:
        times = self._times.get(node, _Times())
        boots = [life for life in self._unfenced if life.node == node]
        reason = "procdown" if node in state.engine.members else "nodedown"
        if all(life.unknown for life in boots):
            reason = "startup" if boots else "none"
        return {
            "member": node in self._present,
            "killed": node in state.evictions,
            "left_reason": reason,
            "need_fencing": bool(boots),
            "delay_fencing": any(x in state.fences and state.fences[x].phase is FencePhase.FAILED for x in boots),
            "fence_result_wait": state.table is not None and any(life in state.table.begun for life in boots),
            "fence_actor_last": state.leader if boots else times.fenced_by,
            "fence_actor_done": times.fenced_by,
            "add_time": times.added,
            "rem_time": times.removed,
            "fail_walltime": times.failed and booted + times.failed,
            "fail_monotime": times.failed,
            "fence_walltime": times.fenced and booted + times.fenced,
            "fence_monotime": times.fenced,
        }
