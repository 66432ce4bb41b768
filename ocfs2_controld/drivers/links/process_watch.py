"""Finds the tools that are using a filesystem when the daemon starts, and reports when one exits.

A tool's reference ends with its process at the latest. A restarted daemon has lost the tools' requests, but /proc shows
which programs are running and what they have open.
"""

import asyncio
import os
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final

from libo2cb.errors import O2cbError
from libo2cb.kernel.disks.superblock import read_superblock
from libo2cb.kernel.mounts import device_of
from libo2cb.kernel.tasks import procfs
from libo2cb.kernel.tasks.processes import Process, program_name
from ocfs2_controld.core.events import ProcessEnded, Tool
from ocfs2_controld.drivers.links.holders import TOOLS
from protocol.frozen import FrozenMap

MAX_DESCRIPTORS: Final = 256
"""Limit on the processes watched by pidfd. Further ones are polled, to leave descriptors for clients."""
POLL_SECONDS: Final = 1.0
"""Polling interval for a process without a pidfd."""


def running_tools(volumes: Collection[str]) -> FrozenMap[str, tuple[Tool, ...]]:
    """Return, by UUID, the local tools that have one of these volumes open. May block, so call it in a thread.

    Only tools in this process's network namespace count, since others could not have connected to the daemon.
    """
    found: dict[str, tuple[Tool, ...]] = {}
    own_network = procfs.link_target(procfs.PROC / "self/ns/net")
    for pid in procfs.pids():
        if (name := program_name(pid)) not in TOOLS:
            continue
        process = Process.of(pid)
        if process is None or procfs.link_target(procfs.PROC / f"{pid}/ns/net") != own_network:
            continue
        for uuid in _volumes_open(pid) & set(volumes):
            found[uuid] = (*found.get(uuid, ()), Tool(name, pid, float(process.started)))
    return FrozenMap(found)


def _volumes_open(pid: int) -> set[str]:
    """UUIDs of the volumes that a process has open."""
    uuids = set()
    for file in procfs.open_files(pid):
        with suppress(OSError, O2cbError):  # closed meanwhile, or not a volume
            if device_of(file.link.stat()) is not None:
                uuids.add(read_superblock(str(file.link)).uuid)
    return uuids


class ProcessWatch:
    """Watches processes on the event loop.

    Args:
        ended: called once for each process that has exited.
    """

    def __init__(self, ended: Callable[[ProcessEnded], None]) -> None:
        self._ended = ended
        self._descriptors: dict[Process, int] = {}
        self._timers: dict[Process, asyncio.TimerHandle] = {}

    def watch(self, pid: int, started: float) -> None:
        """Watch a process. One that has already exited is reported shortly. Repeated calls have no effect."""
        process = Process(pid, int(started))
        if process in self._descriptors or process in self._timers:
            return
        loop = asyncio.get_running_loop()
        try:
            descriptor = os.pidfd_open(pid) if len(self._descriptors) < MAX_DESCRIPTORS else None
        except OSError:
            # It has exited, the kernel is older than 5.3, or no descriptor is left. Polling covers all three.
            descriptor = None
        if descriptor is None:
            self._timers[process] = loop.call_later(0, self._poll, process)
            return
        self._descriptors[process] = descriptor
        loop.add_reader(descriptor, self._gone, process)
        if not process.alive():
            # The pid was reused, so the descriptor refers to another process.
            loop.call_soon(self._gone, process)

    def close(self) -> None:
        """Stop watching all processes."""
        for process in list(self._descriptors):
            self._forget(process)
        for timer in self._timers.values():
            timer.cancel()
        self._timers.clear()

    def _poll(self, process: Process) -> None:
        if process.alive():
            self._timers[process] = asyncio.get_running_loop().call_later(POLL_SECONDS, self._poll, process)
            return
        if self._timers.pop(process, None) is not None:
            self._ended(ProcessEnded(process.pid, process.started))

    def _gone(self, process: Process) -> None:
        if process in self._descriptors:
            self._forget(process)
            self._ended(ProcessEnded(process.pid, process.started))

    def _forget(self, process: Process) -> None:
        descriptor = self._descriptors.pop(process)
        asyncio.get_running_loop().remove_reader(descriptor)
        os.close(descriptor)
