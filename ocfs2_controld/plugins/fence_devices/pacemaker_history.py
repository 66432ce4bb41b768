"""With Pacemaker as the fence method, reads its fence history regularly while the nodes are alive.

When a node fails, only an entry that was not there before counts as its fence (libo2cb.fence.methods.pacemaker).
"""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.fence.method import FenceContext
from libo2cb.fence.methods import method_for
from libo2cb.threads import in_thread
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State

INTERVAL_SECONDS: Final = 5.0


class HistoryWatch(Plugin):
    """The plugin that has the fence method read Pacemaker's fence history every few seconds."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._state: State | None = None

    async def start(self) -> None:
        """Start reading the fence history periodically."""
        self.context.spawn(self._watch())

    def update(self, state: State) -> None:
        """Keep the controller's state, from which the next reading takes the nodes that are alive."""
        self._state = state

    async def _watch(self) -> None:
        config = self.context.config
        method = method_for(config.fencing, FenceContext(run_dir=config.sockets.run))
        while True:
            await asyncio.sleep(INTERVAL_SECONDS)
            if (state := self._state) is not None and state.complete:
                alive = state.engine.members & state.present.keys()
                boots = {n.name: state.present[n.number].life.boot for n in state.engine.nodes if n.number in alive}
                with suppress(OSError):  # without a baseline, a fence is requested
                    await in_thread(partial(method.observe, boots), "pacemaker history")
