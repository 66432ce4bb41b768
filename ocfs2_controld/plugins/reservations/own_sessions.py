"""Announces this node's iSCSI sessions, so that its fence can end them (libo2cb/fence/scsi/sessions.py)."""

import asyncio
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.fence.scsi import iscsi_sessions, login
from libo2cb.threads import in_thread
from ocfs2_controld.core.plugin import PluginContext
from ocfs2_controld.plugins.reservations.exchange import KeyExchange
from ocfs2_controld.plugins.reservations.login_memory import LoginMemory
from protocol.reservations import Session

LOOK_SECONDS: Final = 1.0
"""Between two looks at this node's sessions."""


class OwnSessions:
    """Follows them in a task that no disk can hold up, and sends the logins that login_queue.py asks for."""

    def __init__(
        self, context: PluginContext, exchange: KeyExchange, memory: LoginMemory, watcher: login.Watcher
    ) -> None:
        self._context = context
        self._exchange = exchange
        self._memory = memory
        self._watcher = watcher
        self._is_started = False

    def start(self) -> None:
        """Start the task, unless it runs already."""
        if not self._is_started:
            self._is_started = True
            self._context.spawn(self.follow())

    async def follow(self) -> None:
        """The task."""
        announced: tuple[Session, ...] | None = None
        logged_in: tuple[Session, ...] = ()
        boots = False
        while True:
            with suppress(OSError):  # no thread or descriptor to spare: try again
                own, secrets = await in_thread(_look, "sessions")
                found = tuple(own)
                if found != announced:
                    boots = bool(found) and await in_thread(iscsi_sessions.boots_from_iscsi, "sessions")
                    announced = found
                # A connection that fails later takes nothing back: the target has answered that login.
                logged_in = tuple(each for each in found if own[each] or each in logged_in)
                self._exchange.amend_sessions(found, logged_in=logged_in, secrets=secrets, boots_from_iscsi=boots)
                for session in self._memory.due_in_queue(own):
                    await in_thread(partial(login.begin, session, self._watcher), "sessions")
            await asyncio.sleep(LOOK_SECONDS)


def _look() -> tuple[dict[Session, bool], tuple[str, ...]]:
    """Return whether each session is logged in, and the marks of their secrets in the same order."""
    found = iscsi_sessions.find()
    states = {session: iscsi_sessions.is_logged_in(directory) for session, directory in found.items()}
    return states, tuple(map(iscsi_sessions.mark_of_secret, found.values()))
