"""Keeps this node from mounting while the others could not fence it, for example when sbd is not running."""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.fence.method import FenceContext, FenceMethod
from libo2cb.fence.methods import method_for
from libo2cb.fence.secret_file import DeviceError
from libo2cb.threads import in_thread
from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.core.events import DisksWatched, FencingReadiness
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State

INTERVAL_SECONDS: Final = 2.0
METHOD: Final = "sbd"


class ReadinessWatch(Plugin):
    """The plugin that checks every few seconds whether this node could be fenced, and which disks its sbd watches.

    It tells the controller of each change.
    """

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._engine = Engine()
        self._has_nodelist = asyncio.Event()
        self._reported: FencingReadiness | None = None
        self._watched: tuple[str, ...] = ()

    async def start(self) -> None:
        """Report not ready until the first check has passed."""
        self._report("it is not yet known whether the other nodes could fence this one")
        self.context.spawn(self._watch())

    def update(self, state: State) -> None:
        """Keep the last nodelist that names this node."""
        if state.engine is not self._engine and any(node.number == state.engine.local for node in state.engine.nodes):
            self._engine = state.engine
            self._has_nodelist.set()

    async def _watch(self) -> None:
        await self._has_nodelist.wait()
        while True:
            config, engine = self.context.config, self._engine
            method = method_for(config.fencing, FenceContext.of(config, engine.local, engine.nodes, engine.members))
            why, do = await self._check(method)
            # After the check, so that a node that is ready has its disks; before the report, which lets it mount.
            with suppress(DeviceError, OSError):
                watched = await in_thread(partial(method.watched_disks, self._watched), "fence readiness")
                if watched != self._watched:
                    self._watched = watched
                    self.context.post(DisksWatched(watched))
            self._report(why, do)
            await asyncio.sleep(INTERVAL_SECONDS)

    async def _check(self, method: FenceMethod) -> tuple[str, str]:
        try:
            await in_thread(method.check_ready, "fence readiness")
        except DeviceError as trouble:
            return str(trouble), trouble.do
        except OSError as error:
            return f"it is not known whether the other nodes could fence this one: {error}", ""
        return "", ""

    def _report(self, why: str, do: str = "") -> None:
        readiness = FencingReadiness(METHOD, why, do, may_fence=True)
        if readiness != self._reported:
            self._reported = readiness
            self.context.post(readiness)
