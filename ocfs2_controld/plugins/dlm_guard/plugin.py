"""Runs the guard: as a member of dlm_controld's CPG group, or by polling that group from outside."""

import asyncio
import contextlib
from functools import partial
from typing import Final

from libo2cb.engine.corosync.cpg import group_members
from libo2cb.engine.port import ChannelEvent, ChannelMembers
from libo2cb.errors import O2cbError
from libo2cb.events import Event, log
from libo2cb.threads import in_thread
from ocfs2_controld.core.events import NOT_CHECKED
from ocfs2_controld.core.plugin import Plugin, PluginContext
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.dlm_guard.guard import GuardState, RejectStart, decide, handle_event, join_block
from protocol.dlm_controld import GROUP, handshake

POLL_SECONDS: Final = 1.0


class DlmGuard(Plugin):
    """Blocks joins while dlm_controld may be running anywhere in the cluster."""

    def __init__(self, context: PluginContext) -> None:
        super().__init__(context)
        self._channel = context.channel(GROUP)
        self._known = GuardState()
        self._state: State | None = None
        self._block = (NOT_CHECKED, False)
        self._polling = False

    async def start(self) -> None:
        """Block joins until the group's members are known, and join the group."""
        self.context.block_joins(NOT_CHECKED)
        await self._channel.start(self.context.guard(self._on_channel_event))

    def update(self, state: State) -> None:
        """A block may end with a change of state; only an event of the group can begin one."""
        self._state = state
        if self._block[0]:
            self._act()

    async def on_failure(self) -> None:
        """Stay in the group: a dlm_controld that starts then waits for our handshake, and serves no mount."""

    async def close(self) -> None:
        """Leave the group."""
        self._state = None
        await self._channel.close()

    def _on_channel_event(self, event: ChannelEvent) -> None:
        if not self._polling:  # otherwise it comes from the channel that is being closed
            self._handle(event)

    def _handle(self, event: ChannelEvent) -> None:
        self._known = handle_event(self._known, event)
        self._act()

    def _act(self) -> None:
        if (state := self._state) is None:
            return
        context = self.context
        self._known, actions = decide(self._known, state)
        for action in actions:
            if isinstance(action, RejectStart):
                why = "dlm_controld was started there, and is told to exit: disable it"
                self._channel.send(handshake(state.engine.local))
            else:
                why = "dlm_controld runs there beside our lockspaces, so the node is evicted: disable it, and reboot"
                context.evict(action.node, "dlm_controld runs here, and ocfs2_controld on other nodes")
            context.logger.write(log(Event.RIVAL, "error", peer=state.engine.name(action.node), cause=why))
        reason, certain = self._block = join_block(self._known, state)
        context.block_joins(reason, refuse=certain)
        if not self._known.joined and not self._polling:
            context.logger.write(log(Event.NOTE, "warning", cause=reason))
            self._polling = True
            context.spawn(self._poll())

    async def _poll(self) -> None:
        """Watch the group without joining it, because each join delays dlm_controld's fencing."""
        await self._channel.close()
        while not self._known.joined:
            await asyncio.sleep(POLL_SECONDS)
            with contextlib.suppress(O2cbError, OSError):  # corosync is down: the block stays
                members = await in_thread(partial(group_members, GROUP.encode()), "dlm_controld")
                self._handle(ChannelMembers(members, (), ()))
        self._channel, self._polling = self.context.channel(GROUP), False
        await self._channel.start(self.context.guard(self._on_channel_event))
