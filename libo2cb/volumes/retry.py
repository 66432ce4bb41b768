"""Decides which failed mounts of a boot are tried again. Pure.

mount(8) does not say why it has failed, so the cluster is watched instead. A mount is repeated only if the cluster was
disturbed during that attempt or soon after it, and never once it has succeeded or somebody has stopped it.
"""

import errno
from collections.abc import Mapping
from enum import Enum, auto
from typing import Final, NamedTuple

from libo2cb.status.schema import Ocfs2Report

DETECTION_SECONDS: Final = 60.0
"""A mount can fail on a dead peer before corosync has noticed the death. So long is it given for that."""
FIRST_PAUSE, MAX_PAUSE = 10.0, 300.0
_TEMPORARY: Final = frozenset({errno.EAGAIN, errno.ENOTCONN, errno.ETIMEDOUT})


class Attempt(Enum):
    """Where a mount stands."""

    QUEUED = auto()
    RUNNING = auto()
    FAILED = auto()
    ENDED = auto()
    """It has succeeded, or was cancelled."""


class Watch(NamedTuple):
    """What is remembered of a mount's latest attempt, and how many have failed before it."""

    disturbed: bool = False
    failed_at: float | None = None
    failures: int = 0

    @property
    def pause(self) -> float:
        """Seconds before this attempt. Each briefly stops the volume on all nodes, so they get rarer."""
        return 0.0 if self.failures <= 1 else min(MAX_PAUSE, FIRST_PAUSE * (1 << min(self.failures - 2, 16)))


class Decision(NamedTuple):
    """The mounts that are still watched, those of them to repeat now, and those that stay failed."""

    watched: dict[str, Watch]
    repeat: list[str]
    give_up: list[str]


def is_disturbed(before: Ocfs2Report | None, now: Ocfs2Report | None, seconds: float) -> bool:
    """Whether a mount between two reports, `seconds` apart, may have failed for a reason that passes."""
    if before is None or now is None or (before.pid, before.engine.ring) != (now.pid, now.engine.ring):
        return True
    refused = any(each.errno in _TEMPORARY and each.ago <= seconds for each in now.refused_joins)
    return refused or _is_recovering(before) or _is_recovering(now)


def awaits_fence(report: Ocfs2Report) -> bool:
    """Whether a volume waits for a fence. One that is put off until somebody mounts holds nothing up."""
    lost = (*report.unfenced, *(each for group in report.groups for each in group.lost))
    return any(not (each.fenced or each.deferred) for each in lost)


def _is_recovering(report: Ocfs2Report) -> bool:
    absent = any(peer.up is None and peer.number in report.engine.members for peer in report.nodes)
    return awaits_fence(report) or absent or not (report.ready and report.engine.quorate)


def decide(watched: Mapping[str, Watch], attempts: Mapping[str, Attempt], now: float, *, disturbed: bool) -> Decision:
    """Take one look. `disturbed` covers the time since the previous one."""
    decision = Decision({}, [], [])
    for name, watch in watched.items():
        excused, failed_at = disturbed or watch.disturbed, now if watch.failed_at is None else watch.failed_at
        match attempts[name]:
            case Attempt.QUEUED:
                decision.watched[name] = Watch(failures=watch.failures)
            case Attempt.RUNNING:
                decision.watched[name] = Watch(excused, failures=watch.failures)
            case Attempt.FAILED if excused:
                decision.watched[name] = Watch(failures=watch.failures + 1)
                decision.repeat.append(name)
            case Attempt.FAILED if now - failed_at < DETECTION_SECONDS:
                decision.watched[name] = Watch(failed_at=failed_at, failures=watch.failures)
            case Attempt.FAILED:
                decision.give_up.append(name)
    return decision
