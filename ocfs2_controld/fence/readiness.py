"""Keeps this node from mounting while the others could not fence it, for example when sbd is not running."""

import asyncio
from typing import Final

from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods import method_for
from libo2cb.fence.secret_file import DeviceError
from libo2cb.threads import in_thread
from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.core.events import FencingReadiness
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State

INTERVAL_SECONDS: Final = 2.0
METHOD: Final = "sbd"


class ReadinessWatch(Plugin):
    """Repeats the fence method's `check_ready`, and tells the controller of each change."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._engine = Engine()
        self._has_nodelist = asyncio.Event()
        self._reported: FencingReadiness | None = None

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
            try:
                await in_thread(method.check_ready, "fence readiness")
            except DeviceError as trouble:
                self._report(str(trouble), trouble.do)
            except OSError as error:
                self._report(f"it is not known whether the other nodes could fence this one: {error}")
            else:
                self._report("")
            await asyncio.sleep(INTERVAL_SECONDS)

    def _report(self, why: str, do: str = "") -> None:
        readiness = FencingReadiness(METHOD, why, do, may_fence=True)
        if readiness != self._reported:
            self._reported = readiness
            self.context.post(readiness)
