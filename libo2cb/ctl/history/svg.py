"""Incidents as an SVG picture: a timeline for each, with a lane per node.

The document is built as an element tree, so a name from a log can only ever become text.
"""

import math
import xml.etree.ElementTree as ET
from collections.abc import Sequence
from itertools import count, takewhile
from typing import Final

from libo2cb.ctl.history.incidents import Incident, Lane, Step
from libo2cb.ctl.history.text import duration, extent, local_time, seconds_in
from libo2cb.human import HOUR, MINUTE, clean, width

WIDTH: Final = 920
MARGIN: Final = 20
LANE_HEIGHT: Final = 26
LANE_PITCH: Final = 32
CHARACTER: Final = 7.2
"""An upper estimate of a character's average width at 12 px. The viewer chooses the font."""
MAX_NAME: Final = 24
MAX_TICKS: Final = 8
MIN_BAR: Final = 2
"""Pixels, so that a phase of a millisecond stays visible."""

_INK, _MUTED, _GRID, _OFF, _FAILED = "#1f2328", "#59636e", "#d8dee4", "#f0f2f4", "#fbe3e0"
_RUNNING, _CROSS = "#d5ecd9", "#b3261e"
_COLOURS: Final = {
    Step.DETECTION: ("#f5e3a8", _INK),
    Step.STOP: ("#1f2328", "white"),
    Step.FENCE: ("#f0b429", _INK),
    Step.REMOVAL: ("#cc79a7", _INK),
    Step.LOCK_RECOVERY: ("#0072b2", "white"),
    Step.JOURNAL_REPLAY: ("#00805d", "white"),
    Step.WAITING: ("#aab3bd", _INK),
}
"""Fill and text colour of each step."""


def draw(incidents: Sequence[Incident]) -> str:
    """The picture, as the text of an SVG file."""
    svg = _add(
        None, "svg", xmlns="http://www.w3.org/2000/svg", font_family="Helvetica, Arial, sans-serif", font_size=12
    )
    _add(svg, "rect", width="100%", height="100%", fill="white")
    top = 0.0
    for incident in incidents:
        top += _Timeline(_add(svg, "g", transform=f"translate(0 {top:g})"), incident).draw()
    if not incidents:
        top = 2 * MARGIN + 12
        _text(svg, "No failures in these logs.", MARGIN, MARGIN + 10)
    svg.attrib |= {"width": str(WIDTH), "height": f"{top:.0f}", "viewBox": f"0 0 {WIDTH} {top:.0f}"}
    ET.indent(svg)
    return ET.tostring(svg, encoding="unicode") + "\n"


class _Timeline:
    def __init__(self, parent: ET.Element, incident: Incident) -> None:
        self._parent = parent
        self._incident = incident
        self._seconds = max(incident.end - incident.start, 0.001)
        self._marks: dict[str, str] = {}
        """The fill of each kind of bar that is not a step, by its text in the legend."""
        longest = max(width(clean(lane.node)) for lane in incident.lanes)
        self._left = MARGIN + min(longest, MAX_NAME) * CHARACTER + 14

    def draw(self) -> float:
        """Draw it, and return its height."""
        incident, room = self._incident, WIDTH - 2 * MARGIN
        _text(self._parent, _cut(incident.summary, room * 0.7), MARGIN, 30, font_size=15, font_weight="bold")
        details = "; ".join((local_time(incident.start), extent(incident), *incident.notes))
        _text(self._parent, _cut(details, room * 1.15), MARGIN, 49, fill=_MUTED)
        top = 64
        bottom = top + len(incident.lanes) * LANE_PITCH
        self._axis(top - 3, bottom)
        for index, lane in enumerate(incident.lanes):
            self._lane(lane, top + index * LANE_PITCH)
        return self._legend(bottom + 42) + MARGIN

    def _x(self, time: float) -> float:
        return self._left + (time - self._incident.start) / self._seconds * (WIDTH - MARGIN - self._left)

    def _axis(self, top: float, bottom: float) -> None:
        units = ((HOUR, "h"), (MINUTE, "min"), (1, "s"))
        unit, name = next(((size, name) for size, name in units if self._seconds >= 2 * size), (0.001, "ms"))
        span = self._seconds / unit
        magnitude = 10 ** math.floor(math.log10(span / MAX_TICKS))
        step = next(magnitude * factor for factor in (1, 2, 5, 10) if span / (magnitude * factor) <= MAX_TICKS)
        for tick in takewhile(lambda tick: tick <= span, count(0, step)):
            x = self._x(self._incident.start + tick * unit)
            _add(self._parent, "line", x1=x, x2=x, y1=top, y2=bottom, stroke=_GRID)
            _text(self._parent, f"{tick:g} {name}", x, bottom + 14, fill=_MUTED, text_anchor="middle", font_size=11)

    def _lane(self, lane: Lane, y: float) -> None:
        name = _cut(lane.node, MAX_NAME * CHARACTER)
        _text(self._parent, name, self._left - 10, y + 17, text_anchor="end", font_weight="bold")
        if lane.failed is not None and not lane.phases:
            state, fill = ("not fenced yet", _RUNNING) if lane.requested else ("unreachable", _FAILED)
            self._mark(lane.failed, lane.fenced or self._incident.end, y, fill, state)
        if lane.fenced is not None:
            self._mark(lane.fenced, max(lane.fenced, self._incident.end), y, _OFF, "fenced")
        # The shortest last, so that its minimum width is not painted over.
        for phase in sorted(lane.phases, key=lambda phase: -phase.seconds):
            unfinished = not lane.ended and phase is lane.phases[-1]
            took = "(unfinished)" if unfinished else duration(phase.seconds)
            name = self._name(phase.step)
            self._bar(phase.start, phase.end, y, _COLOURS[phase.step], f"{name}: {took}", name)
        if lane.fenced is not None:
            self._cross(self._x(lane.fenced), y + LANE_HEIGHT / 2)

    def _name(self, step: Step) -> str:
        """A bar called "fence" would suggest that the surviving node is the one that is fenced."""
        if step is not Step.FENCE:
            return step
        failed = [lane.node for lane in self._incident.lanes if lane.failed is not None]
        whose = f" of {_cut(failed[0], MAX_NAME * CHARACTER)}" if len(failed) == 1 else ""
        return f"waits for the fence{whose}"

    def _mark(self, start: float, end: float, y: float, fill: str, label: str) -> None:
        self._marks[label] = fill
        self._bar(start, end, y, (fill, _INK), label)

    def _cross(self, x: float, y: float) -> None:
        _add(self._parent, "path", d=f"M{x - 5:.1f} {y - 5:g}l10 10m0 -10l-10 10", stroke=_CROSS, stroke_width=3)

    def _bar(self, start: float, end: float, y: float, colours: tuple[str, str], *labels: str) -> None:
        """A bar with the first of the labels that fits into it."""
        x = self._x(start)
        length = max(self._x(end) - x, MIN_BAR)
        bar = _add(self._parent, "rect", x=x, y=y, width=length, height=LANE_HEIGHT, fill=colours[0])
        _add(bar, "title").text = labels[0]
        if label := next((label for label in labels if len(label) * CHARACTER + 8 <= length), None):
            _text(self._parent, label, x + length / 2, y + 17, fill=colours[1], text_anchor="middle")

    def _legend(self, y: float) -> float:
        """Every mark, and each step with the longest time that a node spent in it. Returns the last baseline."""
        lanes, entries = self._incident.lanes, dict[str, str | None]()
        for step in Step:
            if spent := [seconds for lane in lanes if (seconds := seconds_in(lane, step)) is not None]:
                entries[f"{self._name(step)}: {duration(max(spent))}"] = _COLOURS[step][0]
        entries |= self._marks
        if any(lane.fenced is not None for lane in lanes):
            entries["the fence is confirmed"] = None
        x = self._left
        for label, fill in entries.items():
            length = width(label) * CHARACTER * 0.9 + 36
            if x + length > WIDTH:
                x, y = self._left, y + 20
            if fill is None:
                self._cross(x + 5, y - 4)
            else:
                _add(self._parent, "rect", x=x, y=y - 10, width=11, height=11, fill=fill, stroke=_GRID)
            _text(self._parent, label, x + 16, y)
            x += length
        return y


def _cut(text: str, pixels: float) -> str:
    """Text without control characters, shortened to fit."""
    text, room = clean(text), int(pixels / CHARACTER + 0.5)
    if width(text) <= room:
        return text
    text = text[:room]
    while width(text) >= room:
        text = text[:-1]
    return f"{text}…"


def _text(parent: ET.Element, text: str, x: float, y: float, **attributes: str | float) -> None:
    _add(parent, "text", x=x, y=y, **{"fill": _INK, **attributes}).text = text


def _add(parent: ET.Element | None, tag: str, **attributes: str | float) -> ET.Element:
    spelled = {
        name.replace("_", "-"): value if isinstance(value, str) else f"{round(value, 1):g}"
        for name, value in attributes.items()
    }
    return ET.Element(tag, spelled) if parent is None else ET.SubElement(parent, tag, spelled)
