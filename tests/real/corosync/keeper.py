"""Kills the processes in some network namespaces when the process that started it is gone, however that ended.

    python -m tests.real.corosync.keeper DIRECTORY

It reads lines: a pid names the namespace of that process, and "done" means that nothing is left to do. If the input
ends without "done", its writer was killed. Every process in those namespaces is then killed, and the directory removed.
"""

import errno
import os
import shutil
import signal
import sys
import time
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Self

from libo2cb.kernel.tasks.processes import Process

PATIENCE = 10.0
"""Seconds for killed processes to be gone."""


@dataclass(frozen=True, slots=True)
class Namespace:
    """A network namespace. An open file keeps it alive, so that its name cannot be reused.

    Attributes:
        file: the open file.
        name: as the kernel shows it: "net:[4026532000]".
    """

    file: int
    name: str

    @classmethod
    def of(cls, pid: int) -> Self:
        """The one in which a process is.

        Raises:
            OSError: there is no such process, or it is in our own.
        """
        file = os.open(f"/proc/{pid}/ns/net", os.O_RDONLY | os.O_CLOEXEC)
        name = str(Path(f"/proc/self/fd/{file}").readlink())
        if name == str(Path("/proc/self/ns/net").readlink()):
            os.close(file)
            raise OSError(errno.EPERM, "refusing to kill the processes of our own network namespace")
        return cls(file, name)

    def close(self) -> None:
        """Release it."""
        os.close(self.file)


def processes_in(namespaces: Collection[Namespace]) -> list[Process]:
    """The processes that live in these namespaces, whoever started them; never this one."""
    names = {namespace.name for namespace in namespaces}
    found = []
    for entry in os.scandir("/proc"):
        if entry.name.isdigit() and int(entry.name) != os.getpid():
            with suppress(OSError):
                if str(Path(f"{entry.path}/ns/net").readlink()) in names and (process := Process.of(int(entry.name))):
                    found.append(process)
    return found


def end_all(namespaces: Collection[Namespace], spared: Collection[int] = ()) -> None:
    """Kill every process in these namespaces except the spared pids, and wait until none is left.

    Raises:
        TimeoutError: a process does not exit.
    """
    deadline = time.monotonic() + PATIENCE
    while left := [it for it in processes_in(namespaces) if it.pid not in spared]:
        if time.monotonic() > deadline:
            raise TimeoutError(f"{', '.join(map(str, left))} did not die within {PATIENCE:.0f} s of SIGKILL")
        for process in left:
            process.kill()
        time.sleep(0.005)


def main() -> int:
    """The command."""
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)  # a test that is interrupted still has to be cleaned up after
    namespaces: list[Namespace] = []
    for line in sys.stdin:
        if line.strip() == "done":
            return 0
        with suppress(OSError):
            namespaces.append(Namespace.of(int(line)))
    end_all(namespaces)
    shutil.rmtree(Path(sys.argv[1]), ignore_errors=True)
    return 0


if __name__ == "__main__":
    sys.exit(main())
