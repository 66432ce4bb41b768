"""Event loop of ocfs2_controld: turns inputs into events, and actions into calls (executor.py).

Each step of the state machine receives all events since the last step, in order. The results of a step's kernel calls
come first in the next step, together.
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
        ports: its interfaces to the outside.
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

    # Startup and shutdown.

    async def open(self) -> None:
        """Read the mount table and the kernel's state, then listen.

        An unreadable mount table fails the start: treating it as empty would tear down active mount groups.
        """
        mounts = await self._mounted.look()
        # Probe before listing the regions, because a probe that was killed leaves one behind.
        refused = await self._worker.do(self._refusal)
        await self._ports.driver.open(self.tell, self.stir)
        stands = await found(self._worker, self._ports.driver, self._ports.volumes)
        # Bind before connecting to corosync, so that a second daemon on this node never joins the CPG group.
        self._clients.server.listen(park_as="client-socket")
        self._ports.volumes.watch(asyncio.get_running_loop(), self._mounts_stirred)
        if refused is not None:
            self.logger.write(log(Logged.LINKS_REFUSED, "error", errno=refused[0], cause=refused[1]))
        await self._plugins.start()
        self._result(mounts)
        self._result(stands)

    async def begin(self) -> None:
        """Connect to the membership layer, the CPG group and o2cb_controld."""
        await self._ports.membership.start(self._of_engine)
        await self._voice.start()
        self._neighbour.start()

    async def close(self) -> None:
        """Shut down, sending the clients their last replies first."""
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
        """Return why no MOUNT can be served, and keep that for status. May block, so call it in a thread."""
        self._questions.unserved = self._ports.driver.refusal()
        return self._questions.unserved

    # Events.

    def signalled(self, name: str) -> told.Event:
        """Return the event for a signal."""
        return told.SignalReceived(name)

    def _of_client(self, event: told.Event) -> None:
        if isinstance(event, told.ClientOpened):
            self.inbox.append(event)  # needs no step until the client sends a request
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

    # Steps of the state machine.

    async def take(self) -> list[told.Event]:
        """Return the next step's events: results first, then the mount table if it has changed, then the rest.

        At most one of them carries a descriptor, so it is clear which one the step's actions refer to.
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
        """Run one step of the state machine."""
        self._state, actions = step(self._state, now, events)
        self._questions.look(now)
        self._plugins.update(self._state)
        yield from errands(actions)
        self._clients.taken(events)
        self._manager.stir()
        self._neighbour.drop()
        # Use the step's own time, so that timers that expire while its actions run still fire.
        self.wake_at(next_wake(self._state, now))

    def perform(self, action: Deed) -> Awaitable[None] | None:
        """Run one action."""
        return self._doing.perform(self._state, action)
