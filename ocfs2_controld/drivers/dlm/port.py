"""The dlm driver's I/O: kernel.py makes the calls, and monitor.py holds the monitor device and reads uevents."""

import asyncio
from collections.abc import Callable, Iterable

from libo2cb.choose import choose_dlm
from libo2cb.config import Config
from libo2cb.daemon import fd_store
from libo2cb.events import Log
from libo2cb.kernel.dlm.lockspaces import LOG_INTERVAL, DlmLockspaces
from libo2cb.kernel.dlm.nodes import DlmNodes
from libo2cb.kernel.locks import LockDirectory
from libo2cb.kernel.o2cb.port import KernelPort
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Event, KernelDone, KernelFound, KernelRemoving
from ocfs2_controld.core.port import DriverPort
from ocfs2_controld.drivers.dlm.driver import DLM
from ocfs2_controld.drivers.dlm.kernel import LockspaceCalls
from ocfs2_controld.drivers.dlm.monitor import Monitor


class DlmPort(DriverPort):
    """The dlm driver's access to the kernel: configfs, sysfs, uevents and /dev/dlm-monitor.

    Args:
        kernel: what resets this node.
        locks: the run directory's lock files.
        claim: the descriptor of the lock that keeps dlm_controld out.
    """

    driver = DLM
    needs_sources = True

    def __init__(
        self, config: Config, kernel: KernelPort, locks: LockDirectory, write_log: Callable[[Log], None], claim: int
    ) -> None:
        fs = choose_dlm(config)
        lockspaces = DlmLockspaces(fs, fd_store.inherited_descriptors())
        self.kernel = kernel
        self._lockspaces = lockspaces
        self._removing = frozenset[tuple[str, int]]()
        self._wake: Callable[[], None] | None = None
        self._next_look: asyncio.TimerHandle | None = None
        self._monitor = Monitor(lockspaces, locks, write_log, claim)
        self._calls = LockspaceCalls(lockspaces, DlmNodes(fs), config.cluster.port, self._monitor.pause)

    async def open(self, _post: Callable[[Event], None], wake: Callable[[], None]) -> None:
        """Hold the monitor device and listen for uevents."""
        await self._monitor.open(wake)
        self._wake = wake

    def poll(self) -> Iterable[Event]:
        """Return the join or leave that the kernel waits for, and any change in the nodes that it is still removing."""
        before, self._removing = self._removing, self._lockspaces.removing()
        self._cancel_look()
        if self._removing and self._wake is not None:  # the kernel sends no event at the end of a recovery
            self._next_look = asyncio.get_running_loop().call_later(LOG_INTERVAL, self._wake)
        waits = self._monitor.poll()
        return waits if before == self._removing else [KernelRemoving(self._removing), *waits]

    def _cancel_look(self) -> None:
        if self._next_look is not None:
            self._next_look.cancel()
            self._next_look = None

    async def close(self, *, for_good: bool) -> None:
        """Stop listening; the service manager keeps the monitor device open for a successor."""
        self._cancel_look()
        await self._monitor.close(for_good=for_good)

    def found(self) -> KernelFound:
        """Return the lockspaces and node entries that are in the kernel when the daemon starts."""
        return self._calls.found()

    def carry_out(self, cluster: str, calls: Iterable[CallKernel], /) -> list[KernelDone]:
        """Make these calls to configfs and sysfs in order, and return their results."""
        return self._calls.carry_out(cluster, calls)
