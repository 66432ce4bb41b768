"""Incidents as text and as JSON."""

import json
from collections.abc import Iterator, Sequence
from datetime import datetime
from typing import Any

from libo2cb.ctl.history.incidents import Incident, Lane, Step
from libo2cb.human import MINUTE, clean, columns, since
from libo2cb.status.schema import utc_text


def duration(seconds: float) -> str:
    """A duration with the precision that matters at its size: "18 ms", "2.59 s", "42.0 s", "12 min"."""
    if seconds < 0.9995:  # noqa: PLR2004 (what rounds to less than a second)
        return f"{round(seconds * 1000) or '<1'} ms"
    return f"{seconds:.{2 if seconds < 10 else 1}f} s" if seconds < 2 * MINUTE else since(seconds)  # noqa: PLR2004


def local_time(timestamp: float) -> str:
    """Local time, as journalctl shows it."""
    return datetime.fromtimestamp(timestamp).astimezone().strftime("%Y-%m-%d %H:%M:%S %Z")


def extent(incident: Incident) -> str:
    """How long an incident lasted, and which lockspaces it affected."""
    took = duration(incident.end - incident.start)
    how_long = f"{took} in total" if incident.ended else "the logs do not show its end"
    names = ", ".join(incident.volumes)
    return f"{how_long}; affected: {names}" if names else f"{how_long}; no lockspace was stopped"


def seconds_in(lane: Lane, step: Step) -> float | None:
    """The time that a node spent in a step; None if its log does not show that step."""
    spans = [phase.seconds for phase in lane.phases if phase.step is step]
    return sum(spans) if spans else None


def lines(incidents: Sequence[Incident]) -> Iterator[str]:
    """For each incident a heading, and a table with a row for each node whose log shows it."""
    for index, incident in enumerate(incidents):
        lanes = [lane for lane in incident.lanes if lane.phases]
        shown = {phase.step for lane in lanes for phase in lane.phases}
        if any(lane.fenced for lane in incident.lanes):
            shown |= set(Step) - {Step.WAITING}
        steps = [step for step in Step if step in shown]
        rows = [[lane.node, *(_cell(lane, step) for step in steps)] for lane in lanes]
        table = columns([["NODE", *(step.upper() for step in steps)], *rows])
        if index:
            yield ""
        yield f"{local_time(incident.start)}  {clean(incident.summary)}"
        yield from (f"  {clean(line)}" for line in (extent(incident), *incident.notes, *table))


def _cell(lane: Lane, step: Step) -> str:
    seconds = seconds_in(lane, step)
    if seconds is None:
        return "-"
    return "unfinished" if not lane.ended and lane.phases[-1].step is step else duration(seconds)


def document(incidents: Sequence[Incident]) -> str:
    """One JSON object. Times are in UTC."""
    return json.dumps({"schema": 1, "incidents": [_incident_json(incident) for incident in incidents]})


def _incident_json(incident: Incident) -> dict[str, Any]:
    return {
        "summary": incident.summary,
        "start": utc_text(incident.start),
        "seconds": round(incident.end - incident.start, 3),
        "ended": incident.ended,
        "lockspaces": incident.lockspaces,
        "volumes": incident.volumes,
        "notes": incident.notes,
        "nodes": [_lane_json(lane) for lane in incident.lanes],
    }


def _lane_json(lane: Lane) -> dict[str, Any]:
    return {
        "name": lane.node,
        "failed": lane.failed is not None,
        "fenced": utc_text(lane.fenced) if lane.fenced else None,
        "ended": lane.ended,
        "phases": [
            {"name": phase.step, "start": utc_text(phase.start), "seconds": round(phase.seconds, 3)}
            for phase in lane.phases
        ],
    }
