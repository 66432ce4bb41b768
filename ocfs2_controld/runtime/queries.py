"""Answers read-only queries (lists, REPORT and DUMP) from the current state, outside the state machine.

They therefore work while the state machine waits for a hung kernel call, which is when operators need them.
"""

import os
import time
from collections import Counter
from collections.abc import Callable, Iterable
from errno import EINVAL, ENOENT
from typing import Protocol, TypeAlias, TypeGuard

from libo2cb.daemon.cli import VERSION
from libo2cb.daemon.logs import Logger
from libo2cb.daemon.stream import Violation
from libo2cb.events import Event, Log
from libo2cb.status import schema
from libo2cb.status.counters import Tally
from libo2cb.status.process import DaemonRun
from ocfs2_controld.core.cluster import Present
from ocfs2_controld.core.state import State
from ocfs2_controld.core.table import needs_fence
from ocfs2_controld.mount.clients import FSTYPE
from ocfs2_controld.status.report import Facts, build
from protocol.client import Dump, ListClusters, ListFs, ListMounts, Report, status
from protocol.framing import cut, to_bytes, to_text
from protocol.frozen import EMPTY, FrozenMap, frozen
from protocol.group import GroupTable
from protocol.identity import Life
from protocol.lists import MAX_ITEM, document, items

Query: TypeAlias = ListFs | ListMounts | ListClusters | Report | Dump


def is_query(message: object) -> TypeGuard[Query]:
    """Whether a client's message is a read-only query."""
    return isinstance(message, Query)


@frozen
class ListError:
    """The error reply to a list query."""

    code: int
    why: str


def listing(state: State, query: ListFs | ListMounts | ListClusters) -> tuple[str, ...] | ListError:
    """Return the items of a list, or the error."""
    ours = state.engine.cluster
    match query:
        case ListClusters():
            return (ours,) if ours else ()
        case ListFs(fstype=fstype) | ListMounts(fstype=fstype) if fstype != FSTYPE:
            return ListError(EINVAL, f"Invalid filesystem type: {fstype}")
        case ListFs(cluster=cluster) if cluster != ours:
            return ListError(EINVAL, f"Invalid cluster name: {cluster}")
        case ListFs():
            return tuple(sorted(fs for fs, local in state.locals.items() if local.region))
        case ListMounts(uuid=uuid):
            local = state.locals.get(uuid.upper())
            if local is None:
                return ListError(ENOENT, f"Filesystem {uuid} is unknown or not mounted anywhere")
            return tuple(sorted({*local.mount_points, *state.driver.services(state, uuid.upper())}))


class _Counts(Protocol):
    violations: Counter[Violation]


class FirstSeen:
    """When things were first seen, on the state machine's clock. For status only; no decision depends on it.

    Attributes:
        daemons: by node, when the current run of its daemon was first seen in a membership change.
        joiners: by filesystem and boot, when the join request was first seen.
        failures: by boot, how often its fence has failed, counted by the fencing node's retractions of its start.
        blocked_since: since when joins are blocked; None while they are not.
    """

    def __init__(self) -> None:
        self.daemons: dict[int, float] = {}
        self.joiners: dict[tuple[str, Life], float] = {}
        self.failures: dict[Life, int] = {}
        self.blocked_since: float | None = None
        self._present: FrozenMap[int, Present] = EMPTY
        self._table: GroupTable | None = None

    def update(self, state: State, now: float) -> None:
        """Update from a state. Costs nothing while neither the group table nor the members change."""
        if state.join_block is None:
            self.blocked_since = None
        elif self.blocked_since is None:
            self.blocked_since = now
        if state.present is not self._present:
            old, self._present = self._present, state.present
            runs = {n: p.incarnation for n, p in old.items()}
            self.daemons = {
                n: self.daemons.get(n, now) if runs.get(n) == p.incarnation else now for n, p in state.present.items()
            }
        if state.table is not self._table:
            begun = self._table.begun if self._table is not None else EMPTY
            if begun or self.failures:
                asked = needs_fence(state.table) if state.table is not None else ()
                retracted = {x for x in begun if state.table is None or x not in state.table.begun}
                failures = {x: self.failures.get(x, 0) + (x in retracted) for x in asked}
                self.failures = {x: count for x, count in failures.items() if count}
            self._table = state.table
            groups = state.table.groups if state.table is not None else EMPTY
            joining = [(fs, g) for fs, g in groups.items() if g.queue or g.joiner]
            requests = [(fs, x) for fs, g in joining for x in (*g.queue, g.joiner) if x is not None]
            self.joiners = {key: self.joiners.get(key, now) for key in requests}


class QueryHandler:
    """Answers queries, adding what the state machine does not know: process facts, and when things were first seen.

    Args:
        state: returns the current state.
        now: the state machine's clock.
        fence_method: fencing.kind.

    Attributes:
        unserved: errno and reason while this kernel cannot serve any MOUNT.
        sockets: the sockets whose protocol violations are reported.
        extend_report: adds the plugins' facts to a report.
        kernel_call: gives the call for which the state machine waits, and its seconds so far; None if there is none.
    """

    def __init__(
        self, driver: str, logger: Logger, state: Callable[[], State], now: Callable[[], float], fence_method: str = ""
    ) -> None:
        self.unserved: tuple[int, str] | None = None
        self.sockets: tuple[_Counts, ...] = ()
        self.extend_report: Callable[[schema.Ocfs2Report], schema.Ocfs2Report] = lambda report: report
        self.kernel_call: Callable[[], tuple[str, float] | None] = lambda: None
        self._driver = driver
        self._fence_method = fence_method
        self._logger = logger
        self._state = state
        self._now = now
        self._signals: Counter[str] = Counter()
        self._first_seen = FirstSeen()
        self._tally = Tally()
        origin = logger.origin
        self._process = DaemonRun(VERSION, os.getpid(), origin.incarnation, origin.boot, time.time())

    def update(self, now: float) -> None:
        """Update the sightings after a step of the state machine."""
        self._first_seen.update(self._state(), now)

    def count(self, entry: Log) -> None:
        """Count a log entry of the state machine."""
        self._tally.count(entry, self._now())
        if entry.event is Event.SIGNAL_REFUSED:
            self._signals[str(dict(entry.fields).get("signal"))] += 1

    def answer(self, query: Query) -> Iterable[bytes]:
        """Return the records of the reply."""
        if isinstance(query, Dump):
            return document(to_text(self._logger.ring.text()))
        if isinstance(query, Report):
            return document(schema.dump(self.report()))
        found = listing(self._state(), query)
        if isinstance(found, ListError):
            return [status(found.code, found.why)]
        return items(to_text(cut(to_bytes(item), MAX_ITEM)) for item in found)

    def report(self) -> schema.Ocfs2Report:
        """Return the reply to REPORT, as a model."""
        broken = sum((socket.violations for socket in self.sockets), Counter[Violation]())
        facts = Facts(
            process=self._process,
            driver=self._driver,
            fence_method=self._fence_method,
            made=time.time(),
            signals=self._signals,
            violations={v.value: n for v, n in broken.items()},
            daemons=self._first_seen.daemons,
            joiners=self._first_seen.joiners,
            failures=self._first_seen.failures,
            blocked_since=self._first_seen.blocked_since,
            notes=(f"every MOUNT is refused: {self.unserved[1]}",) if self.unserved else (),
            kernel_call=self.kernel_call(),
        )
        now = self._now()
        report = build(self._state(), now, facts).model_copy(update={"counters": self._tally.counters(now)})
        return self.extend_report(report)
