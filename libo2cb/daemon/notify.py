"""What a daemon tells its service manager (sd_notify(3)): readiness, and a status line."""

import array
import asyncio
import os
import socket
from collections.abc import Callable, Sequence
from typing import Final

PACE: Final = 1.0
"""Seconds between two status lines: a busy daemon has better things to do, and nobody reads faster."""
LONGEST_PACE: Final = 5.0
"""Seconds between two attempts, at most, where the manager takes nothing or the daemon stays busy."""


def notify(*assignments: str, wait: bool = False, descriptors: Sequence[int] = ()) -> bool:
    """Send assignments such as "READY=1", or "STATUS=" with a sentence; without a service manager nothing happens.

    Args:
        assignments: what to send, together.
        wait: wait for a manager that has no room, however long; not for an event loop.
        descriptors: what goes along.

    Returns:
        False when the manager did not take them.
    """
    name = _manager()
    if not name:
        return True
    address = f"\0{name[1:]}" if name.startswith("@") else name
    text = "\n".join(each.replace("\n", " ") for each in assignments)
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
            sock.setblocking(wait)
            rights = [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", descriptors))] if descriptors else []
            sock.sendmsg([text.encode("utf-8", "backslashreplace")], rights, 0, address)
    except OSError:
        return False
    return True


def _manager() -> str:
    name = os.environ.get("NOTIFY_SOCKET", "")
    return name if name.startswith(("/", "@")) else ""


class ServiceManager:
    """Says READY once, and keeps the status line up to date, at PACE and only where it changes. From the running loop.

    What the manager does not take is sent again until it does. Its queue may be full, at a boot with many services; and
    a unit whose READY is lost stays "activating" for ever, with all that waits for it.

    Args:
        make: makes the line.
    """

    def __init__(self, make: Callable[[], str]) -> None:
        self._make = make
        self._managed = bool(_manager())
        self._said = ""
        self._ready = False
        self._owes_ready = False
        self._tried = False
        self._busy = False
        self._pace = PACE
        self._timer: asyncio.TimerHandle | None = None

    def ready(self) -> None:
        """Say READY, the first time. A unit knows no way back from it; what is amiss later, the status line says."""
        if not self._ready:
            self._ready = True
            self._owes_ready = not notify("READY=1")
            if self._owes_ready:
                self.stir()

    def stir(self) -> None:
        """Something has happened that the line may tell.

        Only the first line is made at once. B dies: to make A's status takes as long as A's part of the recovery, and
        would come before it. For the same reason a line waits while more happens.
        """
        self._busy = self._timer is not None
        if self._timer is None and self._managed:
            pause = self._pace if self._tried else 0
            self._timer = asyncio.get_running_loop().call_later(pause, self._tell, pause)

    def close(self) -> None:
        """Say nothing more."""
        if self._timer is not None:
            self._timer.cancel()

    def _tell(self, waited: float) -> None:
        if self._busy and 0 < waited < LONGEST_PACE and not self._owes_ready:
            self._busy = False
            self._timer = asyncio.get_running_loop().call_later(PACE, self._tell, waited + PACE)
            return
        self._timer = None
        line = self._make()
        if line == self._said and not self._owes_ready:
            return
        self._tried = True
        self._owes_ready = self._owes_ready and not notify("READY=1")
        if not self._owes_ready and (line == self._said or notify(f"STATUS={line}")):
            self._said, self._pace = line, PACE
        else:
            self._pace = min(2 * self._pace, LONGEST_PACE)
            self.stir()
