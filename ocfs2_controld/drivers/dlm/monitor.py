"""Holds /dev/dlm-monitor, which tells fs/dlm that a daemon is present, and receives lockspace uevents.

On the last close of that device the kernel stops every lockspace. So a copy of the descriptor is *parked* in systemd's
file descriptor store, and the lockspaces keep running while this daemon restarts.

While any copy is open, a program can create a lockspace, which needs the local node's entry in configfs. The service
lock keeps o2cb_controld from removing that entry. It is therefore taken before the device is opened, parked with it,
and closed after it.
"""

import asyncio
import contextlib
import os
import time
from collections.abc import Callable
from errno import ESHUTDOWN
from functools import partial
from typing import Final

from libo2cb.daemon import fd_store
from libo2cb.errors import KernelRefusal, ModuleNotLoaded, NotThere
from libo2cb.events import Event, Log, log
from libo2cb.kernel.dlm.port import DlmLockspacesPort, Waits
from libo2cb.kernel.locks import Descriptor, LockDirectory
from libo2cb.threads import in_thread
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import LockspaceWaits

MONITOR, SERVICE, CLAIM = "dlm-monitor", "service-lock", "dlm_controld-lock"
"""Names of the parked descriptors. A successor from a later release looks for these names."""
RETRY_SECONDS: Final = 0.5
"""Seconds between retries."""


class Monitor:
    """The monitor device and its uevents. All methods but `pause` run on the event loop.

    Args:
        locks: the run directory's lock files.
        claim: the lock that keeps dlm_controld out; it is parked too.
    """

    def __init__(
        self, lockspaces: DlmLockspacesPort, locks: LockDirectory, write_log: Callable[[Log], None], claim: int
    ) -> None:
        self._claim = claim
        self._spaces = lockspaces
        self._locks = locks
        self._log = write_log
        self._loop: asyncio.AbstractEventLoop | None = None
        self._service: Descriptor | None = None
        self._has_uevent = False

    async def open(self, wake: Callable[[], None]) -> None:
        """Open the monitor, and call `wake` on each uevent. Call this before listing lockspaces, so none is missed.

        Raises:
            O2cbError, OSError: this kernel has no fs/dlm, or we may not use it.
        """
        self._loop = asyncio.get_running_loop()
        while (service := self._locks.hold_service()) is None:  # noqa: ASYNC110 (a flock has to be polled)
            await asyncio.sleep(RETRY_SECONDS)  # o2cb_controld is exiting
        self._service = service
        try:
            monitor = self._spaces.hold_monitor()
        except NotThere as refusal:
            do = "modprobe dlm (Debian's cloud kernel has none)"
            raise ModuleNotLoaded("/dev/dlm-monitor", says="does not exist", do=do) from refusal
        parked = fd_store.inherited_descriptors()
        for name, descriptor in ((CLAIM, self._claim), (SERVICE, service.fileno()), (MONITOR, monitor)):
            if name in parked:
                os.close(parked[name])  # the service manager keeps its own copy
            else:
                await in_thread(partial(fd_store.store_descriptor, name, descriptor), "park")
        for name, descriptor in self._spaces.to_keep().items():
            if name not in parked:
                await in_thread(partial(fd_store.store_descriptor, name, descriptor), "park")

        def changed(_: str) -> None:
            self._has_uevent = True
            wake()

        self._spaces.watch(changed)

    def poll(self) -> list[LockspaceWaits]:
        """Return the pending uevent. It is read between steps, so that none is reported after its answer."""
        pending, self._has_uevent = self._has_uevent, False
        event = self._spaces.waiting() if pending else None
        return [] if event is None else [LockspaceWaits(*event, self._spaces.leaves_cleanly(event[0]))]

    def pause(self, call: CallKernel, refusal: KernelRefusal) -> None:
        """Log the refusal of a call that must succeed, and sleep until its retry. Runs off the event loop."""
        what = call.call.name.lower()
        line = log(Event.KERNEL_REFUSED, "error", fs=call.fs, call=what, errno=refusal.errno, cause=str(refusal))
        if self._loop is not None:
            self._loop.call_soon_threadsafe(self._log, line)
        time.sleep(RETRY_SECONDS)

    async def close(self, *, for_good: bool) -> None:
        """Stop listening.

        Args:
            for_good: no successor is expected. Then no join is left waiting, and no new one can begin (invariant 20).
        """
        if for_good and self._service is not None:
            with contextlib.suppress(KernelRefusal, OSError):
                await in_thread(self._withdraw, "monitor")
        self._spaces.close()
        if self._service is not None:
            self._service.close()

    def _withdraw(self) -> None:
        try:
            if all(space.waits is Waits.JOIN and not space.links for space in self._spaces.lockspaces()):
                fd_store.remove_descriptors(MONITOR, SERVICE, CLAIM, *self._spaces.to_keep())
                self._spaces.close_monitor()
        finally:
            if (event := self._spaces.waiting()) is not None and event[1] is Waits.JOIN:
                self._spaces.answer(event[0], ESHUTDOWN)
