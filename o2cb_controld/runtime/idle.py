"""Tells the state machine when the kernel's last lockspace has gone, so that node entries are renewed at leisure.

This only saves time. If the event never comes, the next mount renews the entries and waits for that (drivers/dlm.py).
"""

import asyncio
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.kernel.dlm.calls import LOCKSPACES_DIRECTORY
from o2cb_controld.events import LockspacesGone
from o2cb_controld.state import State

LOCKSPACES: Final = Path("/", LOCKSPACES_DIRECTORY)
POLL_SECONDS: Final = 0.1
MAX_POLLS: Final = 100
"""The kernel's closing handshake takes up to 5 s for each peer that does not answer."""
REPORT_SECONDS: Final = 1.0
"""The longest time for which the renewal may delay a report."""


class IdleWatch:
    """Polls for a while after the last node-entry lock has been released."""

    def __init__(self, state: Callable[[], State], post: Callable[[LockspacesGone], None]) -> None:
        self._state, self._post = state, post
        self._task: asyncio.Task[None] | None = None
        self._delays_until = 0.0

    def begin(self) -> None:
        """Start polling anew."""
        self.close()
        self._task = asyncio.create_task(self._watch(), name="idle")

    def close(self) -> None:
        """Stop polling."""
        if self._task is not None:
            self._task.cancel()

    async def renewed(self) -> None:
        """Wait for the end of the renewal. A status right after an unmount would otherwise show a node as changing."""
        while self._state().slots and asyncio.get_running_loop().time() < self._delays_until:  # noqa: ASYNC110 (rare and brief)
            await asyncio.sleep(POLL_SECONDS / 10)

    async def _watch(self) -> None:
        was_empty = False
        for _ in range(MAX_POLLS):
            await asyncio.sleep(POLL_SECONDS)
            if self._state().granted:
                return
            # Twice in a row, because the kernel stops its workers just after it has removed the directory.
            if (is_empty := _is_empty()) and was_empty:
                self._delays_until = asyncio.get_running_loop().time() + REPORT_SECONDS
                self._post(LockspacesGone())
                return
            was_empty = is_empty


def _is_empty() -> bool:
    """Called on the event loop, so that no lock is granted between the reading and its event. It cannot block."""
    with suppress(OSError):
        return not any(LOCKSPACES.iterdir())
    return False
