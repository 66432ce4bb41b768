"""The interface between the event loop and a kernel driver: the system calls that Driver's decisions need."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable

from libo2cb.kernel.o2cb.port import KernelPort
from ocfs2_controld.core.actions import CallKernel
from ocfs2_controld.core.driver import Driver
from ocfs2_controld.core.events import Event, KernelDone, KernelFound


class DriverPort(ABC):
    """A driver's access to the kernel.

    Attributes:
        driver: the same driver's rules, which the state machine applies.
        kernel: what resets this node.
        needs_sources: a volume can be mounted without a MOUNT request, which would name its device. So devices and
            labels are read from the mount table.
    """

    driver: Driver
    kernel: KernelPort
    needs_sources: bool = False

    # Called on the event loop.

    @abstractmethod
    async def open(self, post: Callable[[Event], None], wake: Callable[[], None]) -> None:
        """Start listening. `post` queues an event; `wake` asks for a step, in which `poll` is called."""

    def poll(self) -> Iterable[Event]:
        """Return the events that must be read from the kernel between two steps, so that they are never outdated."""
        return ()

    def watch_process(self, pid: int, started: float) -> None:
        """Post ProcessEnded when this process exits. Only for a driver that asks for it."""
        raise NotImplementedError

    @abstractmethod
    async def close(self, *, for_good: bool) -> None:
        """Stop listening. `for_good`: no successor of this daemon is expected."""

    # Called in a thread, since they can block.

    def refusal(self) -> tuple[int, str] | None:
        """The errno and reason, if this kernel cannot serve any MOUNT."""
        return None

    @abstractmethod
    def found(self) -> KernelFound:
        """Read what an earlier run left in the kernel. Raises on failure, which must not look like an empty kernel."""

    @abstractmethod
    def carry_out(self, cluster: str, calls: Iterable[CallKernel], /) -> list[KernelDone]:
        """Make the calls in order, and return their results."""

    def keep_refs(self, fs: str, count: int) -> None:
        """Store how often a region was started by hand, for the next daemon. Only for a driver that asks for it."""
        raise NotImplementedError
