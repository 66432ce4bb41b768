"""Adds to status whether the quorum device still votes. corosync sends no event for that while quorum holds."""

import asyncio
from contextlib import suppress
from typing import Final

from libo2cb.engine.corosync.quorum_device import nodes_with_vote
from libo2cb.status.schema import Ocfs2Report, QuorumDevice
from libo2cb.threads import in_thread
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State

INTERVAL: Final = 5.0


class QuorumDeviceWatch(Plugin):
    """Polls corosync while a quorum device is configured."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._configured = asyncio.Event()
        self._members: frozenset[int] = frozenset()
        self._without_vote: frozenset[int] | None = None

    async def start(self) -> None:
        """Start polling."""
        self.context.spawn(self._poll())

    def update(self, state: State) -> None:
        """Follow the configuration and the membership."""
        self._members = state.engine.members
        if state.engine.up and state.engine.votes.device:
            self._configured.set()
        else:
            self._configured.clear()
            self._without_vote = None

    def extend_report(self, report: Ocfs2Report) -> Ocfs2Report:
        """Add the device, once its state is known."""
        if self._without_vote is None:
            return report
        device = QuorumDevice(no_vote_for=tuple(sorted(self._without_vote & self._members)))
        return report.model_copy(update={"quorum_device": device})

    async def _poll(self) -> None:
        while await self._configured.wait():
            members = self._members
            with suppress(OSError):  # no thread could be started
                voting = await in_thread(nodes_with_vote, "quorum device")
                self._without_vote = None if voting is None else members - voting
            await asyncio.sleep(INTERVAL)
