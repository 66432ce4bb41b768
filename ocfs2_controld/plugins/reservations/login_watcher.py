"""Hears of logins in the threads that send them, and passes that on to the event loop."""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.fence.scsi.login import Login
from ocfs2_controld.core.plugin import PluginContext
from ocfs2_controld.plugins.reservations.login_memory import LoginMemory
from protocol.reservations import Session

HEARD_SECONDS: Final = 2.0
"""For how long a sign of life of the array counts. A waiting login gets one each second."""


class LoginWatcher:
    """Implements `login.Watcher`, whose methods any thread may call."""

    def __init__(self, context: PluginContext, memory: LoginMemory) -> None:
        self._context = context
        self._memory = memory
        self._loop: asyncio.AbstractEventLoop | None = None
        self._heard: dict[str, float] = {}

    def start(self) -> None:
        """Call this on the event loop. Nothing is passed on before."""
        self._loop = asyncio.get_running_loop()

    def begins(self, node: int, sessions: frozenset[Session]) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._memory.set_under_way, node, sessions))

    def ends(self, node: int) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._memory.set_under_way, node, frozenset()))

    def sent(self, session: Session, login: Login) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._memory.note_sent, session, login))

    def unanswered(self, node: int, sessions: frozenset[Session], since: float) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._memory.note_unanswered, node, sessions, since))

    def answered(self, node: int, ended: frozenset[Session]) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._memory.note_answered, node, ended))

    def heard(self, disks: frozenset[str], at: float) -> None:
        """See login.Watcher."""
        self._on_loop(partial(self._heard.update, dict.fromkeys(disks, at)))

    def _on_loop(self, call: Callable[[], None]) -> None:
        if self._loop is not None:
            with suppress(RuntimeError):  # the daemon is ending
                self._loop.call_soon_threadsafe(self._context.guard(call))

    def running_arrays(self) -> set[str]:
        """The identifiers of the disks whose array has just acknowledged the connection of a waiting login."""
        now = time.monotonic()
        return {disk for disk, at in self._heard.items() if now - at < HEARD_SECONDS}
