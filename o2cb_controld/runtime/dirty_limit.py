"""Keeps the limit of dirty data on each mounted OCFS2 volume.

It follows the mount table, in the daemon that runs with every driver. So it covers any way to mount, and can fail none.
"""

import asyncio
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from typing import Final

from libo2cb.config import Config
from libo2cb.daemon.event_loop import next_change
from libo2cb.errors import O2cbError
from libo2cb.events import Event, Log, log
from libo2cb.kernel.disks import block
from libo2cb.kernel.disks.dirty_limit import DirtyLimits
from libo2cb.kernel.mounts import KernelMounts
from libo2cb.threads import in_thread

REFRESH_SECONDS: Final = 30.0


async def keep_dirty_limits(config: Config, write: Callable[[Log], None]) -> None:
    """Run until cancelled. The limits then stay, for the next daemon."""
    changed, logged = asyncio.Event(), set[str]()
    limits = DirtyLimits(config.kernel.dirty_limit_mib << 20, config.sockets.run)
    with closing(KernelMounts()) as table:
        with suppress(O2cbError):  # the refresh finds new mounts too
            table.watch(asyncio.get_running_loop(), changed.set)
        while True:
            try:
                failures = await in_thread(partial(_apply, limits, table), "dirty limit")
            except (O2cbError, OSError) as error:
                failures = {str(error)}
            for failure in sorted(failures - logged):
                cause = f"dirty data cannot be limited, so a flush may wait long for other writers: {failure}"
                write(log(Event.NOTE, "warning", cause=cause))
            logged = failures
            await next_change(changed, REFRESH_SECONDS)


def _apply(limits: DirtyLimits, table: KernelMounts) -> set[str]:
    return limits.apply({block.by_number(mount.device.device) for mount in table.mounts()})
