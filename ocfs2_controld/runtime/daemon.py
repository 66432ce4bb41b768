"""The shell of ocfs2_controld: what happens becomes events, and actions become calls (doing.py).

The mind is told all that has happened since its last step, in order. What the actions of a step have led to in the
kernel is told first in the next one, together.
"""

import asyncio
from collections.abc import Awaitable, Iterable
from functools import partial

from libo2cb.config import Config
from libo2cb.daemon.logs import Logger
from libo2cb.daemon.making_way import MADE_WAY
from libo2cb.daemon.notify import ServiceManager
from libo2cb.daemon.shell import Shell
from libo2cb.daemon.threads import Worker
from libo2cb.engine.port import MembershipEvent
from libo2cb.events import Event as Logged
from libo2cb.events import log
from libo2cb.status.facts import Facts as Shown
from libo2cb.status.screens import headline
from ocfs2_controld.controller import begin, step
from ocfs2_controld.core import events as told
from ocfs2_controld.core.plugin import PluginSpec
from ocfs2_controld.mount.clients import REPLACED
from ocfs2_controld.runtime.client_server import Clients
from ocfs2_controld.runtime.executor import Deed, Doing, Parts, errands
from ocfs2_controld.runtime.mount_table import Mounted
from ocfs2_controld.runtime.ordering_client import Neighbour
from ocfs2_controld.runtime.plugin_host import PluginHost
from ocfs2_controld.runtime.ports import Ports, settings
from ocfs2_controld.runtime.queries import Questions
from ocfs2_controld.runtime.tasks import Errands, found
from ocfs2_controld.runtime.transport import Voice
from ocfs2_controld.timers import next_wake


class Daemon(Shell[told.Event, Deed]):
    """One run of ocfs2_controld.

    Args:
        config: the configuration.
        ports: what it works with.
        logger: its log; its origin names boot and incarnation.
        plugins: the plugin registry.
    """

    def __init__(self, config: Config, ports: Ports, logger: Logger, plugins: Iterable[PluginSpec] = ()) -> None:
        super().__init__(config.kernel.driver, logger, told.Tick())
        self._ports = ports
        self._state = begin(settings(config, ports.driver.driver, logger))
        self._results: list[told.Event] = []
        self._worker = Worker("kernel")
        self._mounted = Mounted(ports.volumes, self._worker.do, logger.write, sources=ports.driver.needs_sources)
        self._questions = Questions(config.kernel.driver, logger, lambda: self._state, self.now)
        self._clients = Clients(
            config.sockets.clients,
            trusted=ports.trusted,
            max_per_uid=config.sockets.max_per_uid,
            tell=self._of_client,
            answer=self._questions.answer,
            note=logger.write,
            refusal=self._refusal,
        )
        self._neighbour = Neighbour(config.sockets.ordering, ports.trusted, self.tell, logger.write)
        self._questions.sockets = (self._clients.server, self._neighbour.client)
        self._errands = Errands(ports.volumes, config, logger, self.tell)
        abandon = partial(self._errands.leave, ports.channel)
        self._voice = Voice(ports.channel, self.tell, lambda: len(self.inbox), abandon)
        self._manager = ServiceManager(lambda: headline(Shown(ocfs2=self._questions.report())))
        parts = Parts(
            self._worker,
            self._clients,
            self._neighbour,
            self._errands,
            self._voice,
            self._questions,
            self._manager,
        )
        self._doing = Doing(ports, parts, logger, self._result, self.end)
        self._plugins = PluginHost(plugins, config, logger, self.tell, ports.membership.evict)
        self._questions.extend_report = self._plugins.extend_report

    # Its life.

    async def open(self) -> None:
        """The mount table first: taken for empty, what cannot be read would get live groups torn down."""
        mounts = await self._mounted.look()
        # Before the regions are listed: a probe that was killed has left one.
        refused = await self._worker.do(self._refusal)
        await self._ports.driver.open(self.tell, self.stir)
        stands = await found(self._worker, self._ports.driver, self._ports.volumes)
        # The name before the engine: a second daemon must not get as far as the channel, as this node's other.
        self._clients.server.listen(park_as="client-socket")
        self._ports.volumes.watch(asyncio.get_running_loop(), self._mounts_stirred)
        if refused is not None:
            self.logger.write(log(Logged.LINKS_REFUSED, "error", errno=refused[0], cause=refused[1]))
        await self._plugins.start()
        self._result(mounts)
        self._result(stands)

    async def begin(self) -> None:
        """Hear engine, channel and o2cb_controld."""
        await self._ports.membership.start(self._of_engine)
        await self._voice.start()
        self._neighbour.start()

    async def close(self) -> None:
        """Clients have their last answers first."""
        self._manager.close()
        self._errands.close()
        await self._clients.finish()
        await self._plugins.close()
        await self._ports.driver.close(for_good=self._code not in (None, MADE_WAY) and self._state.ending != REPLACED)
        await self._voice.leave()
        await self._ports.membership.close()
        self._ports.volumes.close()
        self._worker.close()
        self._neighbour.close()
        self._doing.release_service()

    def _refusal(self) -> tuple[int, str] | None:
        """Why no MOUNT can be served; for threads, and kept for status."""
        self._questions.unserved = self._ports.driver.refusal()
        return self._questions.unserved

    # Events.

    def signalled(self, name: str) -> told.Event:
        """A signal."""
        return told.SignalReceived(name)

    def _of_client(self, event: told.Event) -> None:
        if isinstance(event, told.ClientOpened):
            self.inbox.append(event)  # nothing follows from it until the client says something
        else:
            self.tell(event)

    def _of_engine(self, event: MembershipEvent) -> None:
        self.of_engine(event)
        self.tell(event)

    def _mounts_stirred(self) -> None:
        self._mounted.changed = True
        self.stir()

    def _result(self, event: told.Event) -> None:
        self._results.append(event)
        self.stir()

    # The mind's steps.

    async def take(self) -> list[told.Event]:
        """Results first, then the mount table where it has changed, then all others.

        No more than one of them comes with a descriptor, so that it is known whose the mind speaks of.
        """
        results, self._results = self._results, []
        events: list[told.Event] = []
        while self.inbox:
            events.append(self.inbox.popleft())
            if isinstance(events[-1], told.OrderingReceived) and events[-1].descriptor:
                self._neighbour.taken()
                self.stir()
                break
        waits = self._ports.driver.poll()
        return [*results, *await self._mounted.news(events), *events, *waits]

    def think(self, events: list[told.Event], now: float) -> Iterable[Deed]:
        """One step of the mind."""
        self._state, actions = step(self._state, now, events)
        self._questions.look(now)
        self._plugins.update(self._state)
        yield from errands(actions)
        self._clients.taken(events)
        self._manager.stir()
        self._neighbour.drop()
        # By the time of the step: timers that expire while its actions run still fire.
        self.wake_at(next_wake(self._state, now))

    def perform(self, action: Deed) -> Awaitable[None] | None:
        """Carry out one action."""
        return self._doing.perform(self._state, action)
