"""REPORT and DUMP, answered also while the kernel does not answer.

Each connection has one question answered, then the next connection has its turn:

    A program of any user sends REPORT after REPORT, faster than one is made. Root asks once what A waits for, and is
    told within a moment.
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
from libo2cb.daemon.threads import Worker
from libo2cb.engine.advice import about_cut
from libo2cb.engine.port import Cut
from libo2cb.events import Event, log
from libo2cb.status import schema
from libo2cb.status.process import DaemonRun
from o2cb_controld.runtime.kernel import KernelExecutor
from o2cb_controld.state import State
from o2cb_controld.status.report import Facts, build
from protocol import client
from protocol.framing import to_text

SILENT_SECONDS: Final = 5.0
"""A call to the kernel that takes longer is named in status (law 17)."""
LOOK_SECONDS: Final = 1.0
"""How long a REPORT waits for a look at the kernel, before it tells what was seen last."""
MAX_WAITING: Final = 64
"""Questions of one connection that may wait."""


@dataclass(frozen=True, slots=True)
class Seen:
    """What the kernel showed when it was last looked at.

    Attributes:
        links: regions by node name.
        uses: what would keep the daemon from ending.
    """

    links: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    uses: tuple[str, ...] = ()


Asked: TypeAlias = client.Report | client.Dump


class Documents:
    """Makes and sends them.

    A listing waits in the kernel behind an rmdir of the same directory, so the look is made in a thread of its own. One
    that does not return is waited for once, and the documents then say what was seen before.

    Args:
        hands: looks at the kernel.
        logger: the log.
        worker: the thread in which the mind's calls to the kernel are made.
        state: gives the mind's present state.
        now: the mind's clock.

    Attributes:
        server: the ordering socket's.
        last_cost: seconds of processor time that the last REPORT took.
        cuts: those of the DLM's link, each with when it was first seen.
    """

    server: RecordServer

    def __init__(
        self,
        hands: KernelExecutor,
        logger: Logger,
        worker: Worker,
        state: Callable[[], State],
        now: Callable[[], float],
    ) -> None:
        self.cuts: Mapping[Cut, float] = {}
        self.last_cost = 0.0
        self._hands = hands
        self._logger = logger
        self._worker = worker
        self._state = state
        self._now = now
        origin = logger.origin
        self._process = DaemonRun(VERSION, os.getpid(), origin.incarnation, origin.boot, time.time())
        self._asked: dict[Connection, deque[Asked]] = {}
        self._turns: asyncio.Queue[Connection] = asyncio.Queue()
        self._looker = Worker("look")
        self._look: asyncio.Future[Seen] | None = None
        self._seen = Seen()

    def ask(self, connection: Connection, asked: Asked) -> bool:
        """Answer when its turn comes; False when MAX_WAITING of this connection wait already."""
        line = self._asked.setdefault(connection, deque())
        if len(line) >= MAX_WAITING:
            return False
        line.append(asked)
        if len(line) == 1:
            self._turns.put_nowait(connection)
        return True

    def note_cuts(self, cuts: frozenset[Cut]) -> bool:
        """Take in the cuts, for status and log; whether they are others. The mind decides nothing by them."""
        known = self.cuts
        for cut in sorted(cuts - known.keys()):
            what, why, remedy = about_cut(self._state().name_of(cut.node), cut.link, cut.address)
            self._logger.write(log(Event.NOTE, "error", cause=f"{what}: {why}; do: {remedy}"))
        self.cuts = {cut: known.get(cut, self._now()) for cut in cuts}
        return cuts != known.keys()

    def report(self) -> schema.O2cbReport:
        """The answer to REPORT, as a model."""
        call = self._worker.under_way
        facts = Facts(
            process=self._process,
            made=time.time(),
            links=self._seen.links,
            uses=self._seen.uses,
            peers={c.id: f"{c.program} pid {c.pid}" for c in self.server.connections.values()},
            violations={v.value: n for v, n in self.server.violations.items()},
            silent=call if call is not None and call[1] >= SILENT_SECONDS else None,
            cuts=self.cuts,
        )
        return build(self._state(), self._now(), facts)

    async def serve(self) -> None:
        """Answer until cancelled."""
        try:
            while True:
                connection = await self._turns.get()
                line = self._asked[connection]
                is_sent = await self._answer(connection, line[0])
                line.popleft()
                if line and is_sent:
                    self._turns.put_nowait(connection)
                else:
                    del self._asked[connection]
        finally:
            self._looker.close()

    async def _answer(self, connection: Connection, asked: Asked) -> bool:
        """Answer one question; whether the connection still takes answers."""
        began = time.process_time()
        if isinstance(asked, client.Report):
            await self._look_at(self._state().engine.cluster)
        try:
            return self._send(connection, asked)
        except Exception as error:  # noqa: BLE001 (our own mistake must not hurt who asks next)
            connection.close_after_flush()
            context = {"message": f"{asked.word} could not be answered", "exception": error}
            asyncio.get_running_loop().call_exception_handler(context)
            return False
        finally:
            if isinstance(asked, client.Report):
                self.last_cost = time.process_time() - began

    def _send(self, connection: Connection, asked: Asked) -> bool:
        ring = isinstance(asked, client.Dump)
        text = to_text(self._logger.ring.text()) if ring else schema.dump(self.report())
        return all(map(connection.send, client.document(text)))

    async def _look_at(self, cluster: str) -> None:
        overdue = self._look is not None
        if self._look is None:
            self._look = self._looker.do(lambda: Seen(self._hands.links(cluster), self._hands.uses(cluster or None)))
        await asyncio.wait({self._look}, timeout=0 if overdue else LOOK_SECONDS)
        if self._look.done():
            with contextlib.suppress(OSError):  # no thread is to be had: what was seen last is told
                self._seen = self._look.result()
            self._look = None
