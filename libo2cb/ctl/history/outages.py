"""Finds the outages in one node's log. Pure.

An outage lasts from the moment a lockspace stops, or a node has to be fenced, until every lockspace runs again. Only
event names and structured fields are interpreted, never the wording of a cause, so logs of any release can be read.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from libo2cb.ctl.history.logs import LOCKS_RECOVERED, TOKEN_LOST, Entry
from libo2cb.events import Event

MAX_REACTION: Final = 5.0
"""Seconds within which the daemon's reaction to a membership change counts as caused by it."""
MAX_CONSENSUS: Final = 120.0
"""Seconds from corosync's loss of the token to the new membership."""
MAX_FOLLOW_UP: Final = 600.0
"""Seconds after an outage within which the kernel's lock recovery and journal replay still belong to it."""
JOURNAL_REPLAYED: Final = "journal_replayed"

_OPENING: Final = frozenset(
    {Event.GROUP_STOPPED, Event.LIFE_LOST, Event.FENCE_BEGUN, Event.FENCE_REQUESTED, Event.PUT_OUT}
)
EVENTS: Final = _OPENING | {
    *(Event.STARTING, Event.ADOPTED, Event.ENGINE_UP, Event.ENGINE_DOWN, Event.MEMBERS, Event.CONFIGURED, Event.AWAY),
    *(Event.CHANGE_COMPLETE, Event.LINKED, Event.FENCE_FAILED, Event.LIFE_FENCED, Event.ACKNOWLEDGED),
    *(Event.GROUP_STARTED, Event.GROUP_FINISHED, Event.GROUP_RAN_ON, Event.REGION_REMOVED),
    *(TOKEN_LOST, LOCKS_RECOVERED, JOURNAL_REPLAYED, Event.FENCE_STUCK, Event.WAITING),
}
"""All that is needed of a log."""


@dataclass
class Outage:
    """An outage as one node saw it. Times are seconds since the epoch, and None for a step that the log lacks.

    Attributes:
        node: the node that saw it.
        noticed: when the daemon learned of it.
        last: its last log entry.
        ended: whether the log shows its end.
        cause: why the first lockspace stopped.
        isolation: why this node could not act ("lost quorum"); empty if it could.
        failed: when the failure happened: corosync's last token, or the exit of the other node's daemon.
        stopped: when the last lockspace was stopped.
        started: when the last one was started again.
        finished: when every node had started them.
        recovered: by lockspace, when the kernel finished its lock recovery; None while that is outstanding.
        replays: start and end of each journal replay.
        lockspaces: all that were stopped.
        lost: names of the nodes that had to be fenced.
        fenced: when each was fenced.
        acknowledged: those that an operator confirmed to be off.
        requested: those that an operator asked this node to fence.
        attempts: how often this node started a fence.
        errors: why attempts failed, each reason once.
        stuck: the nodes that were to be fenced because they hung the others, each with the cause.
        pending: the nodes whose fence was running or awaited at the last entry; empty if this node has gone down since.
    """

    node: str
    noticed: float
    last: float
    ended: bool = False
    cause: str = ""
    isolation: str = ""
    failed: float | None = None
    stopped: float | None = None
    started: float | None = None
    finished: float | None = None
    recovered: dict[str, float | None] = field(default_factory=dict)
    replays: list[tuple[float, float]] = field(default_factory=list)
    lockspaces: set[str] = field(default_factory=set)
    lost: set[str] = field(default_factory=set)
    fenced: dict[str, float] = field(default_factory=dict)
    acknowledged: set[str] = field(default_factory=set)
    requested: set[str] = field(default_factory=set)
    attempts: int = 0
    errors: dict[str, None] = field(default_factory=dict)
    stuck: dict[str, str] = field(default_factory=dict)
    pending: set[str] = field(default_factory=set)


def outages(node: str, entries: Iterable[Entry]) -> list[Outage]:
    """The outages in the entries of this node, oldest first."""
    reader = _Reader(node)
    for entry in entries:
        reader.feed(entry)
    return reader.found


class _Reader:
    def __init__(self, node: str) -> None:
        self.found: list[Outage] = []
        self._node = node
        self._open: Outage | None = None
        self._restarted = False
        self._stopped: set[str] = set()
        self._unfenced: set[str] = set()
        self._names: dict[str, str] = {}
        self._isolation = ""
        self._is_alone = False
        self._away: dict[str, float] = {}
        self._token: Entry | None = None
        self._left: float | None = None
        self._fenced: dict[str, float] = {}
        self._stuck: dict[str, Entry] = {}

    def feed(self, entry: Entry) -> None:
        self._note_names(entry)
        if entry.event in {Event.LIFE_LOST, Event.LIFE_FENCED} and self._names.get(_nodeid(entry)) == self._node:
            return  # after its boot, a node hears of the fence of its previous one
        self._note_kernel(entry)
        if self._restarted and entry.event == Event.ADOPTED and entry.get("fs") in self._stopped:
            # The kernel still has the lockspace, so only the daemon was restarted, and not the node.
            self._open, self._restarted = self.found[-1], False
        if self._restarted and entry.event == Event.MEMBERS:
            self._went_down(self.found[-1])
        self._note_context(entry)
        if self._open is None and entry.event in _OPENING:
            self._begin(entry.time)
        if (outage := self._open) is None:
            return
        if entry.event == Event.STARTING:
            self._open, self._restarted = None, True
        elif entry.event == Event.WAITING:
            outage.pending |= {name for name in outage.lost if entry.get("what") == f"fencing of {name}"}
        elif self._note_lockspace(outage, entry) or self._note_fencing(outage, entry) or self._note_members(entry):
            outage.last = entry.time
            outage.isolation = outage.isolation or self._isolation
            self._date(outage)
            if not self._stopped and (outage.lockspaces or not self._unfenced) and entry.event != Event.PUT_OUT:
                outage.ended, self._open = True, None

    def _went_down(self, outage: Outage) -> None:
        """The node has booted since this outage. With two_node it had quorum, but may be the one that failed."""
        self._restarted = False
        outage.pending.clear()
        if self._is_alone and not outage.fenced:
            outage.isolation = outage.isolation or "was cut off, and went down"

    def _begin(self, time: float) -> None:
        self._open, self._restarted = Outage(self._node, time, time), False
        self._stopped, self._unfenced = set(), set()
        self.found.append(self._open)

    def _date(self, outage: Outage) -> None:
        """The membership change may be logged just before the first stop, or just after it."""
        if self._left is not None and not outage.attempts and abs(self._left - outage.noticed) <= MAX_REACTION:
            outage.noticed = min(outage.noticed, self._left)
            if self._token is not None and 0 <= self._left - self._token.time <= MAX_CONSENSUS:
                outage.failed = self._token.time - self._token.seconds
            self._left = self._token = None

    def _note_names(self, entry: Entry) -> None:
        match entry.event:
            case Event.CONFIGURED:
                words = entry.get("nodes").split(" ")  # nodeid, name and address of each
                self._names.update(zip(words[::3], words[1::3], strict=False))
            case Event.LINKED:
                self._names[entry.get("number")] = entry.get("name")
            case Event.LIFE_LOST:
                self._names.setdefault(_nodeid(entry), entry.get("cause"))

    def _note_context(self, entry: Entry) -> None:
        """Remember what explains a later outage."""
        match entry.event:
            case Event.CHANGE_COMPLETE:
                self._away = {nodeid: since for nodeid, since in self._away.items() if nodeid not in _members(entry)}
            case _ if entry.event == TOKEN_LOST:
                self._token = entry
            case Event.ENGINE_DOWN:
                self._isolation = "lost corosync"
            case Event.MEMBERS:
                self._isolation = "" if entry.get("quorate") == "yes" else "lost quorum"
                self._is_alone = len(entry.get("members").split()) == 1 or (self._is_alone and bool(self._open))
                self._left = entry.time if entry.get("left") else self._left
            case Event.FENCE_STUCK:
                self._stuck[entry.get("life")] = entry
            case Event.AWAY:
                self._away.setdefault(_nodeid(entry), entry.time)
            case Event.LIFE_FENCED if not entry.get("life").endswith("/unknown"):  # that names no particular boot
                self._fenced[entry.get("life")] = entry.time

    def _note_kernel(self, entry: Entry) -> None:
        """The kernel's part of a recovery usually ends after the daemon's."""
        if entry.event not in {LOCKS_RECOVERED, JOURNAL_REPLAYED}:
            return
        fs, begun = entry.get("fs"), entry.time - entry.seconds
        for outage in reversed(self.found):
            if outage is not self._open and begun - outage.last > MAX_FOLLOW_UP:
                return
            if entry.event == JOURNAL_REPLAYED and outage.fenced and fs in outage.lockspaces:
                outage.replays.append((begun, entry.time))
                return
            if entry.event == LOCKS_RECOVERED and fs in outage.lockspaces:
                outage.recovered[fs] = outage.recovered.get(fs) or entry.time
                return

    def _note_lockspace(self, outage: Outage, entry: Entry) -> bool:
        fs = entry.get("fs")
        if entry.event == Event.GROUP_STOPPED:
            if outage.started is None and not (outage.fenced or outage.attempts):
                outage.stopped = entry.time
            outage.cause = outage.cause or entry.get("cause")
            outage.lockspaces.add(fs)
            outage.recovered[fs] = None
            self._stopped.add(fs)
        elif fs not in self._stopped:
            return False
        elif entry.event == Event.GROUP_STARTED:
            outage.started = entry.time
        elif entry.event in {Event.GROUP_FINISHED, Event.GROUP_RAN_ON}:
            outage.finished = entry.time
            self._stopped.remove(fs)
        elif entry.event == Event.REGION_REMOVED:
            outage.recovered.pop(fs, None)
            self._stopped.remove(fs)
        else:
            return False
        return True

    def _note_fencing(self, outage: Outage, entry: Entry) -> bool:
        nodeid, life = _nodeid(entry), entry.get("life")
        name = self._names.get(nodeid) or f"node {nodeid}"
        outage.stuck |= self._why_stuck(name, entry)
        match entry.event:
            case Event.LIFE_LOST | Event.FENCE_BEGUN:
                outage.lost.add(name)
                if entry.event == Event.FENCE_BEGUN:
                    outage.attempts += 1
                    outage.pending.add(name)
                if (away := self._away.pop(nodeid, None)) is not None:
                    outage.failed = away
                # The fence is logged first if an operator asked for it, or if the node has already rebooted.
                if life in self._fenced and entry.event == Event.LIFE_LOST:
                    outage.fenced.setdefault(name, max(self._fenced[life], outage.noticed))
                else:
                    self._unfenced.add(nodeid)
            case Event.FENCE_REQUESTED:
                outage.requested.add(name)
                self._unfenced.add(nodeid)
            case Event.FENCE_FAILED:
                outage.errors[entry.get("cause").removeprefix("not fenced: ")] = None  # a later attempt may succeed
                if self._stuck.pop(life, None) is not None or name in outage.requested:  # it is not retried
                    self._unfenced.discard(nodeid)
            case Event.ACKNOWLEDGED:
                outage.acknowledged.add(name)
            case Event.LIFE_FENCED:
                outage.fenced[name] = entry.time
                self._unfenced.discard(nodeid)
            case Event.PUT_OUT:
                outage.isolation = "reset itself"
            case _:
                return False
        return True

    def _why_stuck(self, name: str, entry: Entry) -> dict[str, str]:
        stuck = self._stuck.get(entry.get("life"))
        return {name: stuck.get("cause")} if stuck and entry.time - stuck.time <= MAX_FOLLOW_UP else {}

    def _note_members(self, entry: Entry) -> bool:
        if entry.event == Event.CHANGE_COMPLETE:
            self._unfenced -= _members(entry)  # they are back
        return entry.event in {Event.CHANGE_COMPLETE, Event.MEMBERS}


def _nodeid(entry: Entry) -> str:
    return entry.get("life").partition("/")[0]


def _members(entry: Entry) -> set[str]:
    return {life.partition("/")[0] for life in entry.get("members").split()}
