"""Identifies the disks under this node's volumes, for the comparison at each join and for `ocfs2_ctl check`."""

from collections.abc import AsyncIterator
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.errors import O2cbError
from libo2cb.events import Event, log
from libo2cb.threads import in_thread
from ocfs2_controld.core.events import BackingsOffered, BackingsRead
from ocfs2_controld.core.filesystem import Role
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.backing import reader
from protocol.backing import Backing

MAX_DISK_SECONDS: Final = 2.0
DISK_SHARE: Final = 0.2
"""The part of timeouts.join for which a disk is waited for. After that the kernel's record of it counts."""


class BackingReader(Plugin):
    """Identifies a volume's disks whenever a join needs them. If it cannot, that join times out."""

    _state: State

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._seconds = min(MAX_DISK_SECONDS, DISK_SHARE * context.config.timeouts.join)
        self._requests: frozenset[tuple[str, float]] = frozenset()
        self._driver_state: object = None

    async def start(self) -> None:
        """Tell the state machine that joins have to wait for this plugin from now on."""
        self.context.post(BackingsOffered(offered=True))

    def update(self, state: State) -> None:
        """Begin to identify the disks of each volume for which a join has newly asked."""
        self._state = state
        if state.driver_state is not self._driver_state:
            self._driver_state, before = state.driver_state, self._requests
            self._requests = state.driver.unread_backings(state)
            for fs, asked_at in self._requests - before:
                self.context.spawn(self._answer(fs, asked_at))

    async def on_failure(self) -> None:
        """Stop holding up other nodes' joins. This node's own are refused while the plugin has failed."""
        self.context.post(BackingsOffered(offered=False))

    async def read_all(self) -> AsyncIterator[tuple[str, tuple[Backing, ...]]]:
        """Yield the disks under each of this node's filesystems, one filesystem at a time."""
        for fs in [fs for fs, local in self._state.locals.items() if local.region]:
            with suppress(O2cbError, OSError):
                if backings := await self._read(fs):
                    yield fs, backings

    async def _answer(self, fs: str, asked_at: float) -> None:
        try:
            self.context.post(BackingsRead(fs, asked_at, await self._read(fs)))
        except (O2cbError, OSError) as error:  # no thread or descriptor to spare
            cause = f"the join will time out, because the disks under the volume cannot be identified: {error}"
            self.context.logger.write(log(Event.NOTE, "warning", fs=fs, cause=cause))

    async def _read(self, fs: str) -> tuple[Backing, ...]:
        state = self._state
        mounting = (each for each in state.sessions.values() if each.role is Role.MOUNTING and each.fs == fs)
        asked = [each.device.rpartition(" ")[2] for each in mounting if each.device.startswith("block")]
        return await in_thread(partial(reader.read, fs, state.mounts.get(fs, ()), asked, self._seconds), "backing")
