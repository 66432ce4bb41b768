"""Merges the outages of several nodes into incidents, and splits each node's time into phases. Pure."""

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from math import inf
from typing import Final

from libo2cb.ctl.history import endings, outages
from libo2cb.ctl.history.endings import Ending
from libo2cb.ctl.history.logs import Entry
from libo2cb.ctl.history.outages import Outage
from libo2cb.human import counted, listed, moment
from libo2cb.status.lockspaces import short_name
from libo2cb.status.schema import utc_text
from protocol.frozen import EMPTY

MIN_STALL: Final = 5.0
"""Seconds from which a stop without a failure, as for a mount on another node, is an incident too."""
CLOCK_SKEW: Final = 1.0
"""Seconds by which the nodes' clocks may differ."""
_PROBLEM: Final = "kernel_problem"
_PROBLEM_ENDED: Final = "kernel_problem_ended"
EVENTS: Final = outages.EVENTS | endings.EVENTS | {_PROBLEM, _PROBLEM_ENDED}


class Step(StrEnum):
    """The phases of a recovery in their order, and the wait of a node that takes no part in one."""

    DETECTION = "detection"
    STOP = "stop"
    FENCE = "fence"
    REMOVAL = "node removal"
    LOCK_RECOVERY = "lock recovery"
    JOURNAL_REPLAY = "journal replay"
    WAITING = "waiting"


@dataclass(frozen=True)
class Phase:
    """A span of time on one node, in seconds since the epoch."""

    step: Step
    start: float
    end: float

    @property
    def seconds(self) -> float:
        """Its duration."""
        return self.end - self.start


@dataclass(frozen=True)
class Lane:
    """One node's part in an incident.

    Attributes:
        phases: in order; none if its log was not given or shows nothing.
        ended: False if its log does not show the end of the last phase.
        failed: when it failed, if it did.
        fenced: when it was fenced, if it was.
        requested: it was still a member when an operator or timeouts.stuck asked for its fence.
    """

    node: str
    phases: tuple[Phase, ...] = ()
    ended: bool = True
    failed: float | None = None
    fenced: float | None = None
    requested: bool = False


@dataclass(frozen=True)
class Incident:
    """A failure and the recovery from it.

    Attributes:
        start: seconds since the epoch.
        end: the same; if it has not ended, its last log entry.
        ended: whether the logs show its end.
        lanes: by node name.
        notes: further facts, one sentence each.
        labels: of the volumes, by lockspace, as far as the logs have them.
    """

    summary: str
    start: float
    end: float
    ended: bool
    lockspaces: tuple[str, ...]
    lanes: tuple[Lane, ...]
    notes: tuple[str, ...] = ()
    labels: Mapping[str, str] = EMPTY

    @property
    def volumes(self) -> list[str]:
        """The names of the lockspaces, as status has them."""
        labels = [self.labels.get(fs, "") for fs in self.lockspaces]
        uses = Counter(labels)
        return [
            label if label and uses[label] == 1 else "/".join(filter(None, (label, short_name(fs))))
            for fs, label in zip(self.lockspaces, labels, strict=True)
        ]


def incidents(entries: Sequence[Entry], known_labels: Mapping[str, str] = EMPTY, now: float = inf) -> list[Incident]:
    """The incidents in these log entries, oldest first.

    Args:
        known_labels: name the volumes that the logs do not.
        now: the time. A fence that has only just become necessary may still come.
    """
    by_node: defaultdict[str, list[Entry]] = defaultdict(list)
    for entry in entries:
        by_node[entry.node].append(entry)
    seen = [outage for node, own in by_node.items() for outage in outages.outages(node, own) if _matters(outage)]
    labels = {**known_labels, **{entry.get("fs"): entry.get("label") for entry in entries if entry.get("label")}}
    ends = {node: endings.endings(node, own) for node, own in by_node.items()}
    failures = _with_causes([_incident(group, now) for group in _overlapping(seen)], ends)
    found = sorted([*failures, *_kernel_problems(entries)], key=lambda each: each.start)
    return [replace(each, labels=labels) for each in found]


def _with_causes(failures: Sequence[Incident], ends: Mapping[str, Sequence[Ending]]) -> Iterator[Incident]:
    """Add why each node went down, or where to look. A node that went down outside all of them is an incident too."""
    told: set[Ending] = set()
    for incident in failures:
        notes: list[str] = []
        for lane in incident.lanes:
            if lane.fenced is None and lane.ended and (lane.failed is None or incident.ended):
                continue
            if ending := _ending_in(incident, lane, ends.get(lane.node, ())):
                told.add(ending)
                notes += _causes(ending)
            elif lane.failed is not None and not lane.requested and not lane.phases:
                notes.append(f"only {lane.node} can tell why: run ocfs2_ctl history there")
        yield replace(incident, notes=(*incident.notes, *notes))
    for ending in (each for own in ends.values() for each in own):
        if ending.back is not None and ending not in told:
            # Nothing dates a silent end, so it stands at the node's return.
            at = ending.last if ending.causes or ending.reset or ending.outage else ending.back
            lane = Lane(ending.node, (Phase(Step.WAITING, at, at),), ended=False)
            summary = f"{ending.node} went down with volumes in use"
            yield Incident(summary, at, at, ended=False, lockspaces=(), lanes=(lane,), notes=tuple(_causes(ending)))


def _ending_in(incident: Incident, lane: Lane, own: Sequence[Ending]) -> Ending | None:
    """The end of the boot that a node had when the incident began, if its log shows that it went down."""
    index = bisect_left(own, incident.start - CLOCK_SKEW, key=lambda ending: ending.back or inf)
    if index == len(own) or own[index].first > incident.end + CLOCK_SKEW:
        return None
    ending = own[index]
    if ending.back is None and not ending.reset:  # it may still run
        return ending if lane.failed is not None and (ending.causes or lane.fenced) else None
    return ending if lane.fenced or ending.last <= incident.end + outages.MAX_FOLLOW_UP else None


def _causes(ending: Ending) -> Iterator[str]:
    if ending.causes:
        yield f"cause: {ending.node} {listed(ending.causes)}"
    if ending.outage and ending.reset in {"", ending.outage}:
        yield f"{ending.node} reset itself because its array was away: {ending.outage}"
    elif ending.reset:
        yield f"{ending.node} gave up: {ending.reset}"
    if not (ending.causes or ending.reset or ending.outage):
        last = moment(utc_text(ending.last), whole_seconds=True)
        yield f"cause: {ending.node} ended without a word after {last}, as by a crash, a power loss or a reset"


def _matters(outage: Outage) -> bool:
    if outage.fenced or outage.attempts or outage.isolation == "reset itself":
        return True
    # At every cluster start, the nodes that are not up yet count as lost until they appear.
    return bool(outage.lockspaces and (outage.lost or outage.isolation or outage.last - outage.noticed >= MIN_STALL))


def _overlapping(seen: list[Outage]) -> Iterator[list[Outage]]:
    group: list[Outage] = []
    end = 0.0
    for outage in sorted(seen, key=lambda outage: outage.noticed):
        if group and outage.noticed > end + CLOCK_SKEW:
            yield group
            group = []
        end = max(end, outage.last) if group else outage.last
        group.append(outage)
    if group:
        yield group


def _phases(outage: Outage) -> Iterator[Phase]:
    fenced = max(outage.fenced.values(), default=None)
    recovered = max(filter(None, (outage.finished, *outage.recovered.values())), default=None)
    ends = {Step.DETECTION: outage.noticed if outage.failed else None, Step.STOP: outage.stopped}
    if fenced:
        ends |= {Step.FENCE: fenced, Step.REMOVAL: outage.started}
    else:
        awaits_fence = outage.lost and not outage.isolation and not outage.ended
        ends[Step.FENCE if awaits_fence else Step.WAITING] = outage.started or outage.last
    ends[Step.LOCK_RECOVERY] = recovered if outage.started else None
    at = min(outage.failed or outage.noticed, outage.noticed)
    for step, end in ends.items():
        if end is not None:
            yield Phase(step, at, at := max(at, end))
    if outage.replays:
        starts, replayed = zip(*outage.replays, strict=True)
        yield Phase(Step.JOURNAL_REPLAY, min(starts), max(replayed))


def _incident(seen: list[Outage], now: float) -> Incident:
    fenced = {name: time for outage in seen for name, time in outage.fenced.items()}
    # A node without quorum takes all others for lost, so only the others are believed.
    lost = {name for outage in seen if not outage.isolation for name in outage.lost} | fenced.keys()
    lanes = {name: Lane(name) for name in lost}
    for outage in seen:
        earlier = lanes.get(outage.node, Lane(outage.node)).phases
        lanes[outage.node] = Lane(outage.node, (*earlier, *_phases(outage)), outage.ended)
    start = min(phase.start for lane in lanes.values() for phase in lane.phases)
    for name in lost:
        requested = any(name in outage.requested or name in outage.stuck for outage in seen)
        lanes[name] = replace(_of_failed_node(lanes[name], start, fenced.get(name)), requested=requested)
    end = max(phase.end for lane in lanes.values() for phase in lane.phases)
    ended = all(lane.ended for lane in lanes.values())
    return Incident(
        _summary(seen, lost, set(fenced), ended=ended, is_recent=now - end < outages.MAX_CONSENSUS),
        start,
        end,
        ended,
        tuple(sorted({name for outage in seen for name in outage.lockspaces})),
        tuple(lanes[name] for name in sorted(lanes)),
        tuple(_notes(seen)),
    )


def _of_failed_node(lane: Lane, start: float, fenced: float | None) -> Lane:
    """A fenced node's log just breaks off: it was waiting until the fence."""
    if fenced is not None and not lane.ended:
        *earlier, last = lane.phases
        lane = Lane(lane.node, (*earlier, Phase(Step.WAITING, last.start, max(last.start, fenced))))
    return replace(lane, failed=start, fenced=fenced)


def _summary(seen: list[Outage], lost: set[str], fenced: set[str], *, ended: bool, is_recent: bool) -> str:
    requested = {name for outage in seen for name in outage.requested}
    stuck = {name: cause for outage in seen for name, cause in outage.stuck.items() if name not in requested}
    how = dict.fromkeys(requested, "was fenced on request") | {x: f"was fenced because {stuck[x]}" for x in stuck}
    parts = [f"{name} {how.get(name, 'failed and was fenced')}" for name in sorted(fenced)]
    pending = set() if ended else lost if is_recent else {name for outage in seen for name in outage.pending}

    def result(name: str) -> str:
        return "has not completed yet" if name in pending else "did not complete"

    parts += [f"the fence of {name} {result(name)}; {stuck[name]}" for name in sorted(stuck.keys() - fenced)]
    parts += [f"the requested fence of {name} {result(name)}" for name in sorted(requested - fenced)]
    for name in sorted(lost - fenced - how.keys()):
        unfenced = f"failed, and its fence {result(name)}" if name in pending else "failed and was not fenced"
        parts.append(f"{name} {'was unreachable and came back' if ended else unfenced}")
    parts = parts or sorted({f"{outage.node} {outage.isolation}" for outage in seen if outage.isolation})
    return "; ".join(parts) or f"I/O was stopped: {seen[0].cause}"


def _notes(seen: list[Outage]) -> Iterator[str]:
    for outage in sorted(seen, key=lambda outage: outage.node):
        if outage.isolation and any(not other.isolation or other.fenced for other in seen):
            yield f"{outage.node} {outage.isolation}"
        if outage.attempts:
            yield f"{outage.node} ran the fence ({counted(outage.attempts, 'attempt')})"
        yield from (f"a fence attempt on {outage.node} failed: {error}" for error in outage.errors)
        yield from (
            f"an operator confirmed on {outage.node} that {name} was off" for name in sorted(outage.acknowledged)
        )


def _kernel_problems(entries: Sequence[Entry]) -> Iterator[Incident]:
    """Each problem is an incident of its own: it may last for days, and would swallow the failures of that time."""
    current: dict[tuple[str, ...], Entry] = {}
    for entry in entries:
        key = (entry.node, entry.get("kind"), entry.get("fs"), entry.get("peer"))
        if entry.event == _PROBLEM:
            if key in current:  # the daemon was restarted in between
                yield _kernel_problem(current[key], None)
            current[key] = entry
        elif entry.event == _PROBLEM_ENDED and key in current:
            yield _kernel_problem(current.pop(key), entry.time)
    yield from (_kernel_problem(entry, None) for entry in current.values())


def _kernel_problem(entry: Entry, end: float | None) -> Incident:
    phase = Phase(Step.WAITING, entry.time, end or entry.time)
    lane = Lane(entry.node, (phase,), ended=end is not None)
    lockspaces = (entry.get("fs"),) if entry.get("fs") else ()
    cause = entry.get("cause").partition("; do: ")[0]
    return Incident(f"{entry.node}: {cause}", phase.start, phase.end, lane.ended, lockspaces, (lane,))
