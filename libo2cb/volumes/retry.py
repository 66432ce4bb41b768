"""Decides which units of a boot are started again. Pure.

systemd tries each unit once. A mount that the boot has asked for is repeated, whatever made it fail, until it succeeds
or somebody stops it. The services that have failed for lack of it are then started.
"""

from collections.abc import Collection, Mapping
from enum import Enum, auto
from errno import EAGAIN
from typing import Final, NamedTuple

from libo2cb.status.schema import Ocfs2Report

FIRST_PAUSE, MAX_PAUSE = 10.0, 300.0
_NOT_FENCEABLE: Final = frozenset({"fencing_not_ready", "fencing_starting", "fence_call_pending"})


class Role(Enum):
    """Why a unit is watched."""

    MOUNT = auto()
    PREREQUISITE = auto()
    """A service such as corosync. It is repeated for as long as a mount is."""
    DEPENDENT = auto()
    """It requires one of the other two kinds. It is started once, when all of those are active."""


class Attempt(Enum):
    """Where a unit stands."""

    UNDER_WAY = auto()
    FAILED = auto()
    ACTIVE = auto()
    ENDED = auto()
    """It was stopped, or has succeeded and is no longer active."""


class Watch(NamedTuple):
    """What is remembered of a unit.

    Attributes:
        needs: the mounts and prerequisites that its start would start too.
        repeats: how often it has been started again.
        due: when that is next done; None while an attempt is under way.
        lacks_disk: its disk was missing at the last look.
    """

    role: Role = Role.MOUNT
    needs: frozenset[str] = frozenset()
    repeats: int = 0
    due: float | None = None
    lacks_disk: bool = False

    @property
    def pause(self) -> float:
        """Seconds before the next attempt. Each briefly stops the volume on all nodes, so they get rarer."""
        return min(MAX_PAUSE, FIRST_PAUSE * (1 << min(self.repeats - 1, 16))) if self.repeats else 0.0


class Decision(NamedTuple):
    """The units that are still watched, and the units to start now."""

    watched: dict[str, Watch]
    start: list[str]


def decide(
    watched: Mapping[str, Watch],
    attempts: Mapping[str, Attempt],
    now: float,
    *,
    without_disk: Collection[str] = (),
    held: Collection[str] = (),
) -> Decision:
    """Decide which of the watched units are started now, and which need no more watching.

    Args:
        attempts: of the watched units, and of all that they need.
        held: the mounts and prerequisites that must not be started now.
    """
    left = {name: it for name, it in watched.items() if attempts[name] in {Attempt.UNDER_WAY, Attempt.FAILED}}
    mounts = [name for name, it in left.items() if it.role is Role.MOUNT]
    # systemd orders only services that start together, so they wait for the other volumes that are about to be there.
    mounting = any(attempts[it] is Attempt.UNDER_WAY and it not in without_disk and it not in held for it in mounts)
    decision = Decision({}, [])
    for name, before in left.items():
        lacking = {each for each in before.needs if attempts[each] is not Attempt.ACTIVE}
        given_up = any(each not in left and attempts[each] is not Attempt.UNDER_WAY for each in lacking)
        if given_up or (before.role is Role.PREREQUISITE and not mounts):
            continue
        watch = _timed(before, attempts[name], now, lacks_disk=name in without_disk)
        if watch.role is Role.DEPENDENT:
            if lacking or mounting:
                decision.watched[name] = watch
            elif watch.due is not None:
                decision.start.append(name)
        elif watch.due is None or now < watch.due or lacking or name in held:
            decision.watched[name] = watch
        else:
            decision.watched[name] = watch._replace(repeats=watch.repeats + 1, due=None)
            decision.start.append(name)
    return decision


def _timed(watch: Watch, attempt: Attempt, now: float, *, lacks_disk: bool) -> Watch:
    """Set the time of the next attempt. When the disk appears, the pauses begin anew."""
    if watch.lacks_disk and not lacks_disk:
        watch = watch._replace(repeats=0, due=None)
    due = now + watch.pause if watch.due is None else watch.due
    return watch._replace(due=due if attempt is Attempt.FAILED else None, lacks_disk=lacks_disk)


def without_backoff(
    watched: Mapping[str, Watch], suspects: Collection[str], report: Ocfs2Report | None
) -> dict[str, Watch]:
    """Keep the pauses of a mount short while another node holds it back, during lock recovery or after a replay.

    Such an attempt stops no volume, and a long hold would otherwise be followed by a pause as long as itself.

    Args:
        suspects: the mounts whose lockspace may be among those of `held_lockspaces`.
    """
    shortened = dict(watched)
    if held_lockspaces(report):
        for name in watched.keys() & suspects:
            shortened[name] = watched[name]._replace(repeats=min(watched[name].repeats, 1))
    return shortened


def held_lockspaces(report: Ocfs2Report | None) -> set[str]:
    """Return the lockspaces whose join has just been refused with the advice to try again."""
    if report is None:
        return set()
    return {join.lockspace for join in report.refused_joins if join.errno == EAGAIN and join.ago < FIRST_PAUSE}


def cluster_obstacle(report: Ocfs2Report | None) -> str:
    """Why a mount would be in vain now; empty if it would not.

    The start of a mount also starts corosync, which has to stay out if it was evicted.
    """
    if report is None:
        return "ocfs2_controld does not answer"
    if not report.engine.up:
        return "this node is not in the cluster"
    if not report.engine.quorate:
        return "there is no quorum"
    if any(wait.code in _NOT_FENCEABLE for wait in report.waits):
        return "the fencing of this node is not ready"
    return "a node has yet to be fenced" if awaits_fence(report) else ""


def is_fenced(report: Ocfs2Report | None) -> bool:
    """Whether this boot knows that it has been fenced."""
    return report is not None and any(wait.code == "self_fenced" for wait in report.waits)


def awaits_fence(report: Ocfs2Report) -> bool:
    """Whether a volume waits for a fence. One that is put off until somebody mounts holds nothing up."""
    lost = (*report.unfenced, *(each for group in report.groups for each in group.lost))
    return any(not (each.fenced or each.deferred) for each in lost)
