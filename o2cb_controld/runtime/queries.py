"""Answers REPORT and DUMP, even while a kernel call hangs.

Connections are served round-robin, one query at a time:

    An unprivileged program sends REPORTs faster than they can be built. Root asks once what A is waiting for, and still
    gets a prompt reply.
"""

import asyncio
import contextlib
import os
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from libo2cb.daemon.cli import VERSION
from libo2cb.daemon.logs import Logger
from libo2cb.daemon.server import Connection, RecordServer
from libo2cb.engine.advice import partition_advice
from libo2cb.engine.port import Cut
from libo2cb.events import Event, log
from libo2cb.status import schema
from libo2cb.status.process import DaemonRun
from libo2cb.threads import Worker
from o2cb_controld.runtime.heartbeat import HeartbeatWatch
from o2cb_controld.runtime.idle import IdleWatch
from o2cb_controld.runtime.kernel import KernelExecutor
from o2cb_controld.state import State
from o2cb_controld.status.report import Facts, build
from protocol import client, lists
from protocol.framing import to_text

HUNG_CALL_SECONDS: Final = 5.0
"""Seconds after which a pending kernel call is shown in status (invariant 17)."""
SNAPSHOT_SECONDS: Final = 1.0
"""How long a REPORT waits for a read of the kernel's state before it uses the previous one."""
MAX_WAITING: Final = 64
"""Limit on queued queries per connection."""


@dataclass(frozen=True, slots=True)
class KernelSnapshot:
    """The kernel's state when it was last read.

    Attributes:
        links: regions by node name.
        uses: what would keep the daemon from exiting.
    """

    links: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    uses: tuple[str, ...] = ()


Query: TypeAlias = client.Report | client.Dump


class QueryHandler:
    """Builds and sends the replies to REPORT and DUMP.

    A listing blocks in the kernel behind an rmdir in the same directory, so it runs in its own thread. If it hangs,
    only the first report waits for it, and reports use the previous result.

    Args:
        executor: reads the kernel's state.
        worker: the thread that makes the state machine's kernel calls.
        state: returns the current state.
        now: the state machine's clock.

    Attributes:
        server: the server of the ordering socket.
        last_cost: seconds of processor time that the last REPORT took.
        cuts: failures of the corosync link that the DLM uses, each with when it was first seen.
        heartbeat: the watch of the disk heartbeat, if there is one.
        idle: the watch for the end of the last lockspace, if there is one.
    """

    server: RecordServer
    heartbeat: HeartbeatWatch | None = None
    idle: IdleWatch | None = None

    def __init__(
        self,
        executor: KernelExecutor,
        logger: Logger,
        worker: Worker,
        state: Callable[[], State],
        now: Callable[[], float],
    ) -> None:
        self.cuts: Mapping[Cut, float] = {}
        self.detours: Callable[[], schema.Detours | None] = lambda: None
        self.last_cost = 0.0
        self._kernel = executor
        self._logger = logger
        self._worker = worker
        self._state = state
        self._now = now
        origin = logger.origin
        self._process = DaemonRun(VERSION, os.getpid(), origin.incarnation, origin.boot, time.time())
        self._queued: dict[Connection, deque[Query]] = {}
        self._turns: asyncio.Queue[Connection] = asyncio.Queue()
        self._reader = Worker("look")
        self._reading: asyncio.Future[KernelSnapshot] | None = None
        self._snapshot = KernelSnapshot()

    def submit(self, connection: Connection, asked: Query) -> bool:
        """Queue a query. Return False if this connection already has MAX_WAITING queued."""
        queue = self._queued.setdefault(connection, deque())
        if len(queue) >= MAX_WAITING:
            return False
        queue.append(asked)
        if len(queue) == 1:
            self._turns.put_nowait(connection)
        return True

    def note_cuts(self, cuts: frozenset[Cut]) -> bool:
        """Record failed links, for status and log only. Return whether the set has changed."""
        known = self.cuts
        for cut in sorted(cuts - known.keys()):
            what, why, remedy = partition_advice(self._state().name_of(cut.node), cut.link, cut.address)
            self._logger.write(log(Event.NOTE, "error", cause=f"{what}: {why}; do: {remedy}"))
        self.cuts = {cut: known.get(cut, self._now()) for cut in cuts}
        return cuts != known.keys()

    def report(self) -> schema.O2cbReport:
        """Return the reply to REPORT, as a model."""
        call = self._worker.in_progress
        facts = Facts(
            process=self._process,
            made=time.time(),
            links=self._snapshot.links,
            uses=self._snapshot.uses,
            peers={c.id: f"{c.program} pid {c.pid}" for c in self.server.connections.values()},
            violations={v.value: n for v, n in self.server.violations.items()},
            silent=call if call is not None and call[1] >= HUNG_CALL_SECONDS else None,
            cuts=self.cuts,
            detours=self.detours(),
            heartbeat=self.heartbeat.report() if self.heartbeat else None,
        )
        return build(self._state(), self._now(), facts)

    async def serve(self) -> None:
        """Answer queries until cancelled."""
        try:
            while True:
                connection = await self._turns.get()
                queue = self._queued[connection]
                is_sent = await self._answer(connection, queue[0])
                queue.popleft()
                if queue and is_sent:
                    self._turns.put_nowait(connection)
                else:
                    del self._queued[connection]
        finally:
            self._reader.close()

    async def _answer(self, connection: Connection, asked: Query) -> bool:
        """Answer one query. Return whether the connection still accepts replies."""
        began = time.process_time()
        if isinstance(asked, client.Report):
            await self._refresh_snapshot(self._state().engine.cluster)
            if self.idle is not None:
                await self.idle.renewed()
        try:
            return self._send(connection, asked)
        except Exception as error:  # noqa: BLE001 (a bug here must not affect the next client)
            connection.close_after_flush()
            context = {"message": f"{asked.word} could not be answered", "exception": error}
            asyncio.get_running_loop().call_exception_handler(context)
            return False
        finally:
            if isinstance(asked, client.Report):
                self.last_cost = time.process_time() - began

    def _send(self, connection: Connection, asked: Query) -> bool:
        ring = isinstance(asked, client.Dump)
        text = to_text(self._logger.ring.text()) if ring else schema.dump(self.report())
        return all(map(connection.send, lists.document(text)))

    async def _refresh_snapshot(self, cluster: str) -> None:
        overdue = self._reading is not None
        if self._reading is None:
            self._reading = self._reader.do(
                lambda: KernelSnapshot(self._kernel.links(cluster), self._kernel.uses(cluster or None))
            )
        await asyncio.wait({self._reading}, timeout=0 if overdue else SNAPSHOT_SECONDS)
        if self._reading.done():
            with contextlib.suppress(OSError):  # no thread could be started: report the previous result
                self._snapshot = self._reading.result()
            self._reading = None
