"""Asks the fence method whether a fence would stop this node, and whether this node is fenced (fence/self_check.py)."""

import asyncio
from contextlib import suppress
from typing import Final

from libo2cb.fence.method import FenceMethod
from libo2cb.fence.methods import method_for
from libo2cb.fence.proof import Verdict
from libo2cb.fence.secret_file import DeviceError
from libo2cb.threads import in_thread
from ocfs2_controld.core.cluster import Engine
from ocfs2_controld.core.events import FenceEffectFound, OwnDevicesAsked
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.fence import self_check

FIRST_RETRY: Final = 1.0
MAX_RETRY: Final = 30.0
"""The pause after a failure doubles up to this many seconds. Volumes may be frozen meanwhile."""
REFRESH_SECONDS: Final = 300.0
"""Pacemaker's devices can change without any event here."""


class OwnDevicesWatch(Plugin):
    """The plugin that puts those two questions to the fence devices, and repeats them until they are answered."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._engine = Engine()
        self._question: str | None = None
        self._wakeup = asyncio.Event()

    async def start(self) -> None:
        """Start as soon as corosync has named this node."""
        self.context.spawn(self._watch())

    def update(self, state: State) -> None:
        """Wake up when the nodelist changes, or when the controller needs to know whether this node is fenced."""
        if state.engine.nodes is not self._engine.nodes and state.engine.node(state.engine.local):
            self._engine = state.engine
            self._wakeup.set()
        if (question := self_check.question(state)) != self._question:
            self._question = question
            self._wakeup.set()

    async def _watch(self) -> None:
        await self._wakeup.wait()
        retry = FIRST_RETRY
        while True:
            self._wakeup.clear()
            method = method_for(self.context.config.fencing, self.context.fence_context(self._engine))
            if await self._ask(method, self._question):
                pause, retry = REFRESH_SECONDS, FIRST_RETRY
            else:
                pause, retry = retry, min(2 * retry, MAX_RETRY)
            with suppress(TimeoutError):
                async with asyncio.timeout(pause):
                    await self._wakeup.wait()

    async def _ask(self, method: FenceMethod, question: str | None) -> bool:
        """Ask the fence method, and post its answers to the controller. Return False if it has to be asked again."""
        try:
            self.context.post(FenceEffectFound(await in_thread(method.effect, "own fence devices")))
            if question is None:
                return True
            verdict, why = await in_thread(method.is_self_fenced, "own fence devices")
        except (DeviceError, OSError) as trouble:
            verdict, why = Verdict.UNKNOWN, str(trouble)
        if question is not None:
            self.context.post(OwnDevicesAsked(question, verdict, why))
        return verdict is not Verdict.UNKNOWN
