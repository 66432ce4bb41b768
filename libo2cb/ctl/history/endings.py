"""Finds in a node's own log why it went down while it had volumes in use. Pure.

The other nodes only see that it has fallen silent. The node itself can tell a lost link from a pause or a lost disk.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from libo2cb.ctl.history.logs import PAUSED, Entry
from libo2cb.ctl.history.outages import MAX_REACTION
from libo2cb.events import Event
from libo2cb.human import took
from protocol.array_outage import ANNOUNCED, CANCELLED
from protocol.health import Trait, has_trait

MAX_PAUSE_AGE: Final = 30.0
"""Seconds within which the loss of the other nodes, or the end of the log, counts as caused by a pause."""
_IN_USE: Final = frozenset({Event.REGION_MADE, Event.ADOPTED, Event.GROUP_FINISHED, Event.GROUP_STOPPED})
EVENTS: Final = _IN_USE | {
    *(Event.REGION_REMOVED, Event.STARTING, Event.MEMBERS, Event.ENGINE_DOWN, Event.PUT_OUT, Event.SELF_FENCED),
    *(Event.KERNEL_PROBLEM, Event.KERNEL_PROBLEM_ENDED, Event.GROUP_RAN_ON, Event.NOTE, PAUSED),
}
"""All that is needed of a log."""


@dataclass(frozen=True)
class Ending:
    """The end of one boot of a node. Times are seconds since the epoch.

    Attributes:
        first: the boot's first log entry.
        last: its last one that matters here.
        back: when the daemon started in the next boot; None if the log ends here, so that the node may still run.
        causes: what had gone wrong, each to follow the node's name.
        reset: why the node reset itself, or took itself for fenced; empty if it has logged neither.
        outage: why it was counting down to its reset without its array; empty if it was not.
    """

    node: str
    first: float
    last: float
    back: float | None
    causes: tuple[str, ...]
    reset: str
    outage: str = ""


def endings(node: str, entries: Iterable[Entry]) -> list[Ending]:
    """The boots of this node that ended, or whose log ends, with a volume in use or with a reset. Oldest first."""
    found: list[Ending | None] = []
    boot: _Boot | None = None
    restart: _Boot | None = None
    for entry in entries:
        is_other_note = entry.event == Event.NOTE and not entry.get("cause").startswith((ANNOUNCED, CANCELLED))
        if entry.event not in EVENTS or is_other_note:
            continue
        if boot is None:
            boot = _Boot(entry.time)
        elif entry.event == Event.STARTING:
            restart = restart or _Boot(entry.time)
        if restart and entry.event == Event.ADOPTED:  # the kernel still has a lockspace, so this is the same boot
            boot.forget_problems()
            restart = None
        elif restart and (entry.event == Event.MEMBERS or entry.event in _IN_USE):
            found.append(boot.ending(node, restart.first))
            boot, restart = restart, None
        (restart or boot).feed(entry)
    if boot:
        found.append(boot.ending(node, restart.first if restart else None))
    return [each for each in found if each]


class _Boot:
    """What has gone wrong in one boot, and has not been put right."""

    def __init__(self, first: float) -> None:
        self.first = self._last = first
        self._in_use: set[str] = set()
        self._stopped: dict[str, float] = {}
        self._pause: Entry | None = None
        self._isolation: Entry | None = None
        self._problems: dict[tuple[str, ...], tuple[str, str]] = {}
        self._reset = ""
        self._outage = ""

    def feed(self, entry: Entry) -> None:
        self._last = entry.time
        self._note_lockspace(entry)
        subject = entry.get("kind"), entry.get("fs"), entry.get("peer")
        what = entry.get("cause").partition("; do: ")[0]
        match entry.event:
            case Event.MEMBERS | Event.ENGINE_DOWN if _isolates(entry) and not self._is_isolated():
                self._isolation = entry
            case Event.KERNEL_PROBLEM if has_trait(entry.get("kind"), Trait.STORAGE):
                self._problems[subject] = "lost its disks", what
            case Event.KERNEL_PROBLEM if has_trait(entry.get("kind"), Trait.CUT):
                self._problems[subject] = "lost the DLM's links", what
            case Event.KERNEL_PROBLEM_ENDED if not self._reset:
                self._problems.pop(subject, None)
            case Event.PUT_OUT | Event.SELF_FENCED:
                self._reset = self._reset or what
            case Event.NOTE:
                self._outage = "" if what == CANCELLED else what.removeprefix(ANNOUNCED)
            case _ if entry.event == PAUSED:
                self._pause = entry

    def forget_problems(self) -> None:
        """A new daemon logs those again that still exist, and not the end of the others."""
        self._problems.clear()
        self._outage = ""

    def ending(self, node: str, back: float | None) -> Ending | None:
        if not (self._in_use or self._reset):
            return None
        # The first of each kind is enough: twenty volumes lose their disks together.
        problems = dict(reversed(self._problems.values()))
        causes = (self._why_isolated(), *(f"{kind} ({what})" for kind, what in sorted(problems.items())))
        return Ending(node, self.first, self._last, back, tuple(filter(None, causes)), self._reset, self._outage)

    def _note_lockspace(self, entry: Entry) -> None:
        fs = entry.get("fs")
        if entry.event in _IN_USE:
            self._in_use.add(fs)
        elif entry.event == Event.REGION_REMOVED:
            self._in_use.discard(fs)
        if entry.event == Event.GROUP_STOPPED:
            self._stopped.setdefault(fs, entry.time)
        elif entry.event in {Event.GROUP_FINISHED, Event.GROUP_RAN_ON, Event.REGION_REMOVED}:
            self._stopped.pop(fs, None)

    def _is_isolated(self) -> bool:
        """Whether a volume has stood still since the others were lost. None does if they have been shut down."""
        if self._isolation is None:
            return False
        lost = self._isolation.time
        if self._reset and self._last - lost <= MAX_PAUSE_AGE:
            return True
        return any(since <= lost + MAX_REACTION for since in self._stopped.values())

    def _why_isolated(self) -> str:
        """A pause makes the links seem lost too, so it comes first."""
        isolation = self._isolation if self._is_isolated() else None
        noticed = isolation.time if isolation else self._last
        if self._pause and -MAX_REACTION <= noticed - self._pause.time <= MAX_PAUSE_AGE:
            return f"was paused for {took(self._pause.seconds)}, as by its hypervisor or by overload"
        if isolation is None:
            return ""
        return "lost its links to the other nodes" if isolation.event == Event.MEMBERS else "lost corosync"


def _isolates(entry: Entry) -> bool:
    """A node that keeps a quorum of several has lost no link of its own."""
    if entry.event == Event.ENGINE_DOWN:
        return True
    return bool(entry.get("left")) and (entry.get("quorate") == "no" or len(entry.get("members").split()) == 1)
