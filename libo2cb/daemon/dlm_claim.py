"""Keeps dlm_controld away from fs/dlm by locking its pid file.

A dlm_controld started alongside our daemons removes every node and member entry from the kernel, even under live
mounts, and installing its package is enough to start it. If it cannot lock its pid file, it exits before changing
anything.

We take a shared open file description (OFD) lock. Both daemons can hold it, and it persists in the descriptor stored
with the service manager, so there is no gap while either or both restart.
"""

import fcntl
import os
import struct
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final

from libo2cb.choose import in_sandbox
from libo2cb.config import Config
from libo2cb.drivers import traits
from libo2cb.errors import ServiceUnavailable

PID_FILE: Final = Path("/run/dlm_controld/dlm_controld.pid")
_FLOCK: Final = struct.Struct("hhqqi4x")
_SHARED: Final = _FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0)


@contextmanager
def claimed(config: Config) -> Iterator[int | None]:
    """With the dlm driver, hold the lock and yield its descriptor. With other drivers, yield None.

    Raises:
        ServiceUnavailable: dlm_controld is running, or the file cannot be locked.
    """
    if not traits(config.kernel.driver).lockspaces:
        yield None
        return
    descriptor = take(_pid_file(config))
    try:
        yield descriptor
    finally:
        os.close(descriptor)


def was_only_ours(config: Config) -> bool:
    """Whether our daemons created the file, and no dlm_controld has written its pid there since."""
    with suppress(OSError):
        return _pid_file(config).stat().st_size == 0
    return False


def is_lost(config: Config) -> bool:
    """Whether a dlm_controld holds the lock."""
    with suppress(OSError), _pid_file(config).open("rb") as file:
        return bool(_FLOCK.unpack(fcntl.fcntl(file, fcntl.F_OFD_GETLK, _SHARED))[0] != fcntl.F_UNLCK)
    return False


def _pid_file(config: Config) -> Path:
    return config.sockets.run / PID_FILE.name if in_sandbox(config) else PID_FILE


def take(path: Path) -> int:
    """Lock the file, and return the descriptor. Raises as `claimed` does."""
    try:
        while (descriptor := _try(path)) is None:
            pass
    except OSError as error:
        do = "run this daemon as root" if isinstance(error, PermissionError) else ""
        raise ServiceUnavailable(str(path), says="cannot be locked against dlm_controld", do=do) from error
    return descriptor


def _try(path: Path) -> int | None:
    """Try once. Return None if a dlm_controld has just exited: it unlinks its file, so a lock on that is useless."""
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    descriptor = os.open(path, os.O_RDONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW, 0o644)
    with ExitStack() as undo:
        undo.callback(os.close, descriptor)
        try:
            fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, _SHARED)
        except BlockingIOError:
            kind, *_, pid = _FLOCK.unpack(fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, _SHARED))
            if kind == fcntl.F_UNLCK:
                return None
            raise ServiceUnavailable(
                "dlm_controld",
                says=f"is running ({(f'pid {pid}' if pid > 0 else 'it')} holds {path})",
                why="only one daemon can control the kernel's DLM",
                do="unmount its filesystems and stop its LVM lockspaces, then systemctl disable --now dlm, or"
                " disable Pacemaker's DLM resource",
            ) from None
        with suppress(FileNotFoundError):
            if os.path.samestat(os.fstat(descriptor), path.stat()):
                undo.pop_all()
                return descriptor
    return None
