"""Reports readiness and a status line to the service manager (sd_notify(3))."""

import array
import asyncio
import os
import socket
from collections.abc import Callable, Sequence
from typing import Final

MIN_INTERVAL: Final = 1.0
"""Minimum seconds between status lines. More updates would slow a busy daemon, and nobody reads faster."""
MAX_INTERVAL: Final = 5.0
"""Maximum seconds between attempts while the manager accepts nothing or the daemon stays busy."""


def notify(*assignments: str, wait: bool = False, descriptors: Sequence[int] = ()) -> bool:
    """Send assignments such as "READY=1" or "STATUS=...". Does nothing without a service manager.

    Args:
        assignments: sent together in one datagram.
        wait: block for as long as the manager's queue is full. Do not use it on an event loop.
        descriptors: file descriptors to pass.

    Returns:
        False if the manager did not accept them.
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
    """Sends READY once, and the status line when it changes, at most once a second. Use it from the running loop.

    Sending is retried until the manager accepts it. Its queue may be full during a boot with many services, and a unit
    whose READY is lost stays "activating" forever, blocking everything that waits for it.

    Args:
        make: builds the status line.
        working: whether the daemon is in the middle of work that building the line would slow down.
    """

    def __init__(self, make: Callable[[], str], working: Callable[[], bool] = lambda: False) -> None:
        self._make = make
        self._working = working
        self._managed = bool(_manager())
        self._said = ""
        self._ready = False
        self._owes_ready = False
        self._tried = False
        self._busy = False
        self._pace = MIN_INTERVAL
        self._timer: asyncio.TimerHandle | None = None

    def ready(self) -> None:
        """Send READY on the first call. It cannot be withdrawn, so later problems appear in the status line."""
        if not self._ready:
            self._ready = True
            self._owes_ready = not notify("READY=1")
            if self._owes_ready:
                self.schedule_update()

    def schedule_update(self) -> None:
        """Schedule an update of the status line.

        Only the first line is built at once. When B fails, building A's status takes as long as A's part of the
        recovery, and would delay it. For the same reason, an update is postponed while the daemon is busy.
        """
        self._busy = self._timer is not None
        if self._timer is None and self._managed:
            pause = self._pace if self._tried else 0
            self._timer = asyncio.get_running_loop().call_later(pause, self._send_status, pause)

    def close(self) -> None:
        """Cancel the pending update."""
        if self._timer is not None:
            self._timer.cancel()

    def _send_status(self, waited: float) -> None:
        if 0 < waited < MAX_INTERVAL and not self._owes_ready and (self._busy or self._working()):
            self._busy = False
            self._timer = asyncio.get_running_loop().call_later(MIN_INTERVAL, self._send_status, waited + MIN_INTERVAL)
            return
        self._timer = None
        line = self._make()
        if line == self._said and not self._owes_ready:
            return
        self._tried = True
        self._owes_ready = self._owes_ready and not notify("READY=1")
        if not self._owes_ready and (line == self._said or notify(f"STATUS={line}")):
            self._said, self._pace = line, MIN_INTERVAL
        else:
            self._pace = min(2 * self._pace, MAX_INTERVAL)
            self.schedule_update()
