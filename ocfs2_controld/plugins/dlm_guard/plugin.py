"""The shell: in dlm_controld's group, or looking at it from outside."""

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

from libo2cb.daemon.threads import in_thread
from libo2cb.engine.port import ChannelEvent, ChannelMember, ChannelMembers, ChannelPort
from libo2cb.errors import O2cbError
from libo2cb.events import Event, Log, log
from ocfs2_controld.core.state import State
from ocfs2_controld.plugins.dlm_guard.guard import NOT_LOOKED, Rivals, TurnAway, bar, decide, heard
from protocol.dlm_controld import handshake

LOOK_SECONDS: Final = 1.0


class RivalWatch:
    """The side that looks out for dlm_controld.

    Args:
        channel: makes a channel on dlm_controld's group.
        members: who is in that group, without joining it: each join puts off dlm_controld's fences. For a thread.
        barred: tells the mind why it may join no lockspace, and whether that is sure.
        evict: has the engine evict a node.
        note: takes lines for the log.
    """

    def __init__(
        self,
        channel: Callable[[], ChannelPort],
        members: Callable[[], tuple[ChannelMember, ...]],
        barred: Callable[[str, bool], None],
        evict: Callable[[int, str], None],
        note: Callable[[Log], None],
    ) -> None:
        self._make = channel
        self._members = members
        self._barred = barred
        self._evict = evict
        self._note = note
        self._channel = channel()
        self._known = Rivals()
        self._state: State | None = None
        self._told = (NOT_LOOKED, False)
        self._outside: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Join the group."""
        self._barred(*self._told)
        await self._channel.start(self._hear)

    def look(self, state: State) -> None:
        """The mind has made a step."""
        self._state = state
        if self._told[0]:
            self._act()

    async def close(self) -> None:
        """Leave the group."""
        self._state = None
        if self._outside is not None:
            self._outside.cancel()
        await self._channel.close()

    def _hear(self, event: ChannelEvent) -> None:
        if self._outside is None:  # else it comes from the channel that is being closed
            self._take(event)

    def _take(self, event: ChannelEvent) -> None:
        self._known = heard(self._known, event)
        self._act()

    def _act(self) -> None:
        if (state := self._state) is None:
            return
        self._known, actions = decide(self._known, state)
        for action in actions:
            if isinstance(action, TurnAway):
                why = "dlm_controld was started there, and is told to end: disable it"
                self._channel.send(handshake(state.engine.local))
            else:
                why = "dlm_controld runs there beside our lockspaces, so the node is evicted: disable it, and reboot"
                self._evict(action.node, "dlm_controld runs here, and ocfs2_controld on other nodes")
            self._note(log(Event.RIVAL, "error", peer=state.engine.name(action.node), cause=why))
        if (now := bar(self._known, state)) != self._told:
            self._told = now
            self._barred(*now)
        if not self._known.inside and self._outside is None:
            self._note(log(Event.NOTE, "warning", cause=now[0]))
            self._outside = asyncio.create_task(self._stay_outside())

    async def _stay_outside(self) -> None:
        await self._channel.close()
        while not self._known.inside:
            await asyncio.sleep(LOOK_SECONDS)
            with contextlib.suppress(O2cbError, OSError):  # corosync is away: the bar stays
                self._take(ChannelMembers(await in_thread(self._members, "dlm_controld"), (), ()))
        self._channel, self._outside = self._make(), None
        await self._channel.start(self._hear)
