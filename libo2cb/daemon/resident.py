"""Keeps a daemon independent of swap and of the system disk, like corosync, multipathd and iscsid.

An idle daemon touches few pages, so it is the first to be paged out. All nodes would then wait for it at the next mount
or recovery, and finally fence its node. The system disk may also lie on the array whose outage it has to notice.

1. All that is mapped at the start is read in, and locked.
2. Later mappings are locked as far as they are used. Otherwise each thread would keep its whole stack.
3. The libraries among those are read in once the daemon is ready, because an outage runs code that has not run before.
4. No thread starts a program in a way that stops the other threads until the program has been read from the disk.
"""

import ctypes
import os
import resource
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from typing import Final

from libo2cb.events import Event, Log
from libo2cb.threads import in_thread

_MCL_CURRENT: Final = 0x2000 if os.uname().machine.startswith(("ppc", "sparc")) else 1
_MCL_FUTURE: Final = _MCL_CURRENT << 1
_MCL_ONFAULT: Final = _MCL_CURRENT << 2
_LIBC: Final = ctypes.CDLL(None)


class Residence:
    """Applies these rules to this process. Create it before the first thread starts.

    Args:
        wanted: false leaves the memory alone, and so does the lack of CAP_IPC_LOCK.
    """

    def __init__(self, *, wanted: bool) -> None:
        self.is_locked = wanted and _lock_memory()
        if wanted:
            _start_programs_without_the_interpreter_lock()

    def observe(self, entry: Log) -> None:
        """Watch the daemon's log entries to learn when it is ready."""
        if self.is_locked and entry.event is Event.READY:
            in_thread(read_libraries_in, "libraries").add_done_callback(lambda it: it.cancelled() or it.exception())


def _lock_memory() -> bool:
    """Rules 1 and 2. Returns whether this process has the privilege."""
    limits = resource.getrlimit(resource.RLIMIT_MEMLOCK)
    # Only the privilege gets past a limit of 0. Within a mere allowance, a later allocation would fail.
    resource.setrlimit(resource.RLIMIT_MEMLOCK, (0, limits[1]))
    is_locked: bool = _LIBC.mlockall(_MCL_CURRENT) == 0 and _LIBC.mlockall(_MCL_FUTURE | _MCL_ONFAULT) == 0
    resource.setrlimit(resource.RLIMIT_MEMLOCK, limits)
    return is_locked


def read_libraries_in() -> None:
    """Rule 3. Blocks."""
    with suppress(OSError):  # no descriptor to spare: what has been used is locked all the same
        for line in Path("/proc/self/maps").read_bytes().splitlines():
            addresses, permissions, _offset, _device, inode, *_ = line.split()
            if int(inode) and permissions.startswith(b"r") and permissions.endswith(b"p"):
                start, end = (int(address, 16) for address in addresses.split(b"-"))
                _LIBC.mlock(ctypes.c_void_p(start), ctypes.c_size_t(end - start))


def _start_programs_without_the_interpreter_lock() -> None:
    """Rule 4. Python keeps that lock during posix_spawn(), and before 3.12 during vfork(). Both wait for the exec."""
    vars(subprocess).update(_USE_POSIX_SPAWN=False, _USE_VFORK=sys.version_info >= (3, 12))
