"""Finds out for status whether a fence would log in, or wait. A fence asks the disks for itself."""

import asyncio
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.fence.scsi import listing, login, sessions
from libo2cb.fence.scsi.disk import Disk
from libo2cb.fence.scsi.rules import Cluster
from libo2cb.fence.secret_file import DeviceError
from libo2cb.threads import in_thread

LOOK_SECONDS: Final = 1.0
"""Between two looks at whether anything has changed."""
INSPECT_SECONDS: Final = 600.0
"""Between two inspections of the disks while nothing changes. The target may have got another kernel."""
RETRY_SECONDS: Final = 5.0
"""The first such pause if an obstacle was found, which may pass. It doubles each time."""


class LoginOutlook:
    """Inspects the disks without an abort.

    Args:
        changed: is called after each inspection.

    Attributes:
        why_wait: why a fence would wait on those disks; empty if it would log in, None if not known.
    """

    def __init__(self, changed: Callable[[], None]) -> None:
        self.why_wait: str | None = None
        self._changed = changed

    async def inspect(self, subject: Callable[[], tuple[Sequence[Disk], Cluster, object] | None]) -> None:
        """Keep `why_wait` up to date.

        Args:
            subject: returns the disks without an abort, the cluster, and a value that changes with the registrations.
                None while there is nothing to inspect, or a fence needs the disks.
        """
        inspected, due, pause = None, 0.0, RETRY_SECONDS
        while True:
            await asyncio.sleep(LOOK_SECONDS)
            if (found := subject()) is None:
                continue
            disks, cluster, registrations = found
            members = [(it.key, it.registering, it.sessions, it.secrets) for it in cluster.nodes if it.member]
            inputs = [disk.path for disk in disks], members, registrations
            if inputs != inspected or time.monotonic() >= due:
                with suppress(DeviceError, OSError):
                    self.why_wait = await in_thread(partial(_why_wait, disks, cluster), "sessions")
                    pause = RETRY_SECONDS if inputs != inspected else min(2 * pause, INSPECT_SECONDS)
                    inspected, due = inputs, time.monotonic() + (pause if self.why_wait else INSPECT_SECONDS)
                    self._changed()


def _why_wait(disks: Sequence[Disk], cluster: Cluster) -> str:
    listings = {}
    for disk in disks:
        listings[disk.path] = found = listing.read(disk, disk.live_paths())
        if found.obstacle:
            return found.obstacle
    return login.why_unavailable() or sessions.outlook(cluster, listings)
