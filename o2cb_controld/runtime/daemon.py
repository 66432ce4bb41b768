"""The shell of o2cb_controld: turns sockets, signals, timers and the engine into events, and actions into calls.

What touches the kernel or the lock files is done by one thread, in the order in which the mind said it, and its answers
are events like all others: an rmdir can wait in the kernel for a connection to end, and REPORT, LOCK and the engine's
question must not wait with it. Why nothing is out of order by that:

    The change of n3 is over: the mind says Unlock 3, and Grant 3 to who waits for it. Both are the thread's, so the
    shared lock is tried once the exclusive one is closed. n3 dies while its grant is still being made: the mind says
    TryLock 3, which comes after the grant in the same line, finds the shared lock, and waits for it.

    rmdir of n3 does not return, and n3 is wanted again: until the answer comes its number is in flight in the mind,
    which grants it to nobody and asks nothing more of it. Other numbers' actions wait in line behind the rmdir; what
    waits is named.

    The daemon is replaced meanwhile: what waits in line is given up, as by a kill, and the exclusive lock of n3 stays
    held until the kernel lets go of this process. A successor finds it busy, and looks again each second.

A lock file itself never waits. So while nothing is in that line, locks are tried, granted and closed at once: it
overtakes nothing, and n3, which died, goes one errand of a thread sooner.
"""

import asyncio
from collections.abc import Awaitable, Iterable
from functools import partial
from typing import Final

from libo2cb.choose import choose_setup
from libo2cb.config import Config
from libo2cb.daemon.logs import Logger
from libo2cb.daemon.notify import ServiceManager
from libo2cb.daemon.program import troubles
from libo2cb.daemon.shell import Shell
from libo2cb.daemon.threads import Worker
from libo2cb.drivers import traits
from libo2cb.engine.port import Configured, Cut, CutsPort, EngineUp, MembershipEvent, MembershipPort
from libo2cb.events import Log
from libo2cb.status.facts import Facts as Shown
from libo2cb.status.screens import headline
from o2cb_controld import actions as do
from o2cb_controld import events as told
from o2cb_controld.controller import step
from o2cb_controld.drivers import DRIVERS
from o2cb_controld.runtime.kernel import KernelExecutor, named
from o2cb_controld.runtime.ordering_server import Peers
from o2cb_controld.runtime.queries import Documents
from o2cb_controld.state import State
from protocol import ordering
from protocol.frozen import frozen, replace

LAST_CALL_SECONDS: Final = 1.0
"""How long the end waits for the kernel to come back from a call."""


@frozen
class Ports:
    """What the daemon works with.

    Attributes:
        membership: the engine.
        hands: kernel, mount table and lock files.
        trusted: uids whose ordering words are believed (law 14).
    """

    membership: MembershipPort
    hands: KernelExecutor
    trusted: frozenset[int]


class Daemon(Shell[told.ControllerEvent, do.Action]):
    """One run of o2cb_controld.

    Args:
        config: the configuration.
        ports: what it works with.
        logger: its log.
    """

    def __init__(self, config: Config, ports: Ports, logger: Logger) -> None:
        super().__init__(config.kernel.driver, logger, told.Tick())
        self._ports = ports
        self._state = State(
            config.kernel.driver,
            config.cluster.port,
            expected=config.cluster.name or "",
            patience=config.status.waiting,
            fencing=config.fencing.way if traits(config.kernel.driver).mount_groups else "",
            setup=choose_setup(config),
            lives=DRIVERS[config.kernel.driver].initial_lives(),
        )
        self._fencing = config.fencing.command if self._state.fencing else ()
        self._remarks: tuple[str, ...] = ()
        self._worker = Worker("kernel")
        self._documents = Documents(ports.hands, logger, self._worker, lambda: self._state, self.now)
        self._peers = Peers(config.sockets, ports.trusted, self, self._documents)
        self._manager = ServiceManager(lambda: headline(Shown(o2cb=self._documents.report())))
        self._serving: asyncio.Task[None] | None = None

    # Its life.

    async def open(self) -> None:
        """Without its thread nothing can be done."""
        await self._worker.do(lambda: None)
        self._peers.server.listen(park_as="ordering-socket")

    async def begin(self) -> None:
        """Hear the engine."""
        self._remarks = await troubles("fencing.command", self._fencing)
        self._serving = asyncio.create_task(self._documents.serve(), name="documents")
        if traits(self._state.driver).lockspaces and isinstance(self._ports.membership, CutsPort):
            self._ports.membership.watch_cuts(self._of_cuts)
        await self._ports.membership.start(self._of_engine)

    async def close(self) -> None:
        """The locks are closed, unless the kernel is still at work under one: then they end with the process."""
        if self._serving is not None:
            self._serving.cancel()
        self._manager.close()
        await self._ports.membership.close()
        self._peers.server.close()
        self._worker.clear()
        await asyncio.wait({self._worker.do(self._ports.hands.close)}, timeout=LAST_CALL_SECONDS)
        self._worker.close()
        await asyncio.sleep(0)  # the connections' last words

    # Events.

    def signalled(self, name: str) -> told.ControllerEvent:
        """A signal."""
        return told.Signal(name)

    def _of_engine(self, event: MembershipEvent) -> None:
        self.of_engine(event)
        if isinstance(event, EngineUp | Configured):
            event = replace(event, notes=(*event.notes, *self._remarks))
        self.tell(event)

    def _of_cuts(self, cuts: frozenset[Cut]) -> None:
        if self._documents.note_cuts(cuts):
            self._manager.stir()

    async def take(self) -> list[told.ControllerEvent]:
        """One at a time."""
        if len(self.inbox) > 1:
            self.stir()
        return [self.inbox.popleft()] if self.inbox else []

    def think(self, events: list[told.ControllerEvent], now: float) -> Iterable[do.Action]:
        """One step of the mind."""
        self._state, actions = step(self._state, now, events[0])
        self._manager.stir()
        return actions

    # Actions.

    def perform(self, action: do.Action) -> Awaitable[None] | None:  # noqa: C901, PLR0912 (one arm an action)
        """Carry out one action. What touches the kernel waits in its line, and nothing else waits for it."""
        match action:
            case Log():
                self.logger.write(action)
            case do.Grant(number=number):
                shared = partial(self._ports.hands.locks.shared, number)
                if self._worker.idle:
                    self._peers.grant(action, shared)
                else:
                    taken = self._worker.do(shared, f"lock of number {number}")
                    taken.add_done_callback(lambda answer: self._peers.grant(action, answer.result))
            case do.Say(connection, message):
                self._peers.say(connection, ordering.encode(message))
            case do.Drop(connection, why):
                self._peers.drop(connection, why)
            case do.AnswerShutdown(question, allow, reason):
                self._ports.membership.answer_shutdown(question, allow, reason)
            case do.Ready():
                self._manager.ready()
            case do.NotReady():
                pass  # the status line says why
            case do.WakeAt(at):
                self.wake_at(at)
            case do.Exit(code):
                self.end(code)
            case do.TryLock() | do.Unlock() if self._worker.idle:
                self._answered(self._ports.hands.carry_out(action))
            case _:
                done = self._worker.do(partial(self._ports.hands.carry_out, action), named(action))
                done.add_done_callback(lambda answer: self._answered(answer.result()))
        return None

    def _answered(self, event: told.ControllerEvent | None) -> None:
        if event is not None:
            self.tell(event)
