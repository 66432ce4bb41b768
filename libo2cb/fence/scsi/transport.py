"""The interface to what differs between SCSI and NVMe: the commands on a single path. disk.py combines the paths."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import ClassVar

from libo2cb.fence.agent import FenceAgent
from libo2cb.fence.scsi import tools
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.tools import Answer, Persistence, Tool
from libo2cb.fence.secret_file import DeviceError


class Transport(ABC):
    """Sends reservation commands on one path.

    Every call blocks, may raise NotStarted, and raises DeviceError only where it says so.

    Args:
        agent: the table, with its options.
        timeout: seconds for each command.
    """

    tool: ClassVar[Tool]

    def __init__(self, agent: FenceAgent, timeout: float) -> None:
        self._agent = agent
        self._timeout = timeout
        self._program = agent.option(self.tool.option) or self.tool.option.removesuffix("_path")

    def _run(self, path: str, arguments: str) -> Answer:
        return tools.run(path, self._program, self.tool, arguments, self._timeout)

    def _send(self, path: str, arguments: str) -> str:
        return tools.send(path, self._program, self.tool, arguments, self._timeout)

    @abstractmethod
    def read(self, path: str) -> Reading:
        """Read the keys and the reservation that this path shows."""

    @abstractmethod
    def lack(self, path: str) -> str:
        """Why the disk has no reservations that we can use; empty if it has.

        Raises:
            DeviceError: it does not answer.
        """

    @abstractmethod
    def _persistence(self, path: str) -> Persistence | None:
        """Ask one path whether the disk keeps its keys. It may raise DeviceError."""

    def persistence(self, paths: Sequence[str]) -> Persistence | None:
        """Whether the disk keeps its keys; None if no path tells."""
        for path in paths:
            with suppress(DeviceError):
                if found := self._persistence(path):
                    return found
        return None

    @abstractmethod
    def renew(self, path: str, key: int) -> Answer:
        """Replace our key by itself. Only a registered connection may, so this can never add a registration."""

    def renewal(self, key: int) -> Callable[[str], Answer]:
        """Return `renew` as a function of the path, for one test of all paths of a disk at once."""
        return partial(self.renew, key=key)

    @abstractmethod
    def register(self, disk: str, key: int, reading: Reading) -> list[Answer]:
        """Register a key on all paths of a disk, of which there is a fresh reading. Returns the failures.

        Raises:
            DeviceError: this node must not register.
        """

    @abstractmethod
    def try_writes(self, disk: str) -> dict[str, Answer]:
        """Send a write that changes no data on each path that can be chosen. DONE means that it was accepted."""

    def reserve(self, path: str, key: int) -> Answer:
        """Reserve the disk."""
        return self._run(path, self.tool.reserve.format(key=key))

    def preempt(self, path: str, key: int, victim: int, *, abort: bool = True) -> Answer:
        """Remove the key `victim` by PREEMPT AND ABORT, or by a plain PREEMPT if `abort` is false.

        The command is not repeated after a failure. The storage removes the key first, and answers when the aborted
        writes have ended. So a failed command may have begun the abort, and a second answer would say nothing about it.
        """
        arguments = (self.tool.preempting if abort else self.tool.plain_preempting).format(key=key, victim=victim)
        timeout = self._agent.timing.limit("", self._timeout)
        return tools.run(path, self._program, self.tool, arguments, timeout, once=True)
