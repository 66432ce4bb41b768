"""The links driver's port: kernel.py makes the calls, and process_watch.py watches the tools that hold a region."""

from collections.abc import Callable, Iterable

from libo2cb.kernel.o2cb.port import KernelPort
from libo2cb.kernel.o2cb.semaphores import NoRefs, RegionRefs
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.events import Event, KernelDone, KernelFound
from ocfs2_controld.core.port import DriverPort
from ocfs2_controld.drivers.links.driver import LINKS
from ocfs2_controld.drivers.links.kernel import RegionCalls
from ocfs2_controld.drivers.links.process_watch import ProcessWatch, running_tools
from protocol.frozen import FrozenMap, replace


class LinksPort(DriverPort):
    """o2cb's configfs tree, or a sandbox directory in its place.

    Args:
        kernel: the tree.
        refs: the kernel's counts of manual references to regions.
        probe: returns the errno and reason if this kernel has no user-space heartbeat.
    """

    driver = LINKS

    def __init__(
        self,
        kernel: KernelPort,
        refs: RegionRefs | None = None,
        probe: Callable[[], tuple[int, str] | None] | None = None,
    ) -> None:
        self.kernel = kernel
        self._calls = RegionCalls(kernel)
        self._refs = NoRefs() if refs is None else refs
        self._probe = probe
        self._watch: ProcessWatch | None = None

    async def open(self, post: Callable[[Event], None], _wake: Callable[[], None]) -> None:
        """The kernel sends no events; only processes are watched."""
        self._watch = ProcessWatch(post)

    def watch_process(self, pid: int, started: float) -> None:
        """Watch a tool that holds a region."""
        if self._watch is not None:
            self._watch.watch(pid, started)

    async def close(self, *, for_good: bool) -> None:  # noqa: ARG002 (nothing is kept for a successor)
        """Stop watching."""
        if self._watch is not None:
            self._watch.close()

    def refusal(self) -> tuple[int, str] | None:
        """Probe a real kernel for user-space heartbeat."""
        return None if self._probe is None else self._probe()

    def found(self) -> KernelFound:
        """All regions, with the tools and references that hold them."""
        found = self._calls.found()
        if not found.regions:
            return found
        held = FrozenMap({fs: self._refs.count(fs) for fs in found.regions})
        return replace(found, manual_refs=held, tools=running_tools(found.regions))

    def carry_out(self, cluster: str, calls: Iterable[CallKernel], /) -> list[KernelDone]:
        """Create and remove regions and links."""
        return self._calls.carry_out(cluster, calls)

    def keep_refs(self, fs: str, count: int) -> None:
        """Set the region's semaphore."""
        self._refs.keep(fs, count)
