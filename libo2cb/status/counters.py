"""Keeps the report's running totals, from the events that the state machine logs."""

from dataclasses import dataclass

from libo2cb.events import Event, Log
from libo2cb.status.schema_counters import Counters, LockspaceCounters


@dataclass
class _Lockspace:
    stopped_at: float | None = None
    stopped_seconds: float = 0.0
    recoveries: int = 0
    recovery_seconds: float = 0.0
    last_recovery_seconds: float | None = None

    def stopped_for(self, now: float) -> float:
        return 0.0 if self.stopped_at is None else now - self.stopped_at


class Tally:
    """Counts fences, stops and recoveries. Its memory is bounded by the lockspaces on this node."""

    def __init__(self) -> None:
        self._fence_attempts = 0
        self._fence_failures = 0
        self._lockspaces: dict[str, _Lockspace] = {}

    def count(self, entry: Log, now: float) -> None:
        """Take a log event into account."""
        match entry.event:
            case Event.FENCE_BEGUN:
                self._fence_attempts += 1
            case Event.FENCE_FAILED:
                self._fence_failures += 1
            case Event.REGION_MADE | Event.ADOPTED:
                self._lockspaces.setdefault(_name(entry), _Lockspace())
            case Event.REGION_REMOVED:
                self._lockspaces.pop(_name(entry), None)
            case Event.GROUP_STOPPED if lockspace := self._lockspaces.get(_name(entry)):
                if lockspace.stopped_at is None:
                    lockspace.stopped_at = now
            case Event.GROUP_STARTED if lockspace := self._lockspaces.get(_name(entry)):
                seconds, lockspace.stopped_at = lockspace.stopped_for(now), None
                lockspace.stopped_seconds += seconds
                if dict(entry.fields).get("lost"):
                    lockspace.recoveries += 1
                    lockspace.recovery_seconds += seconds
                    lockspace.last_recovery_seconds = seconds

    def counters(self, now: float) -> Counters:
        """The totals at this moment."""
        lockspaces = tuple(
            LockspaceCounters(
                fs=fs,
                stopped_seconds=lockspace.stopped_seconds + lockspace.stopped_for(now),
                recoveries=lockspace.recoveries,
                recovery_seconds=lockspace.recovery_seconds,
                last_recovery_seconds=lockspace.last_recovery_seconds,
            )
            for fs, lockspace in sorted(self._lockspaces.items())
        )
        return Counters(fence_attempts=self._fence_attempts, fence_failures=self._fence_failures, lockspaces=lockspaces)


def _name(entry: Log) -> str:
    return str(dict(entry.fields).get("fs"))
