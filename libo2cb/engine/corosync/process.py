"""corosync's process: its priority, and its exit when its connections do not show that.

With `qb_ipc_type: socket` in corosync.conf, a connection's descriptor is a datagram socket, which signals nothing when
the peer dies (measured). In that case the process itself is watched. With shared memory, the default, the descriptor is
a stream socket, which closes when corosync exits.
"""

import errno
import os
import socket
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from libo2cb.engine.corosync.errors import LIBRARY, CorosyncError
from libo2cb.errors import ServiceUnavailable
from libo2cb.kernel.tasks.processes import peer_credentials
from libo2cb.wording import shortage

_SUN_PATH: Final = 108
_ENDED: Final = frozenset({errno.ECONNREFUSED, errno.ESRCH})
_NAME: Final = "\0cmap".ljust(_SUN_PATH, "\0")
"""The abstract socket on which corosync listens for cmap; libqb pads the name with NULs."""


def signals_exit(fd: int) -> bool:
    """Return whether a connection's descriptor becomes readable when corosync dies."""
    with socket.socket(fileno=os.dup(fd)) as connection:
        return connection.type == socket.SOCK_STREAM


def corosync_pid() -> int:
    """Return the process id of the corosync that is listening now. Raises OSError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as listener:
        listener.connect(_NAME)
        return peer_credentials(listener)[0]


def real_time_priority(fd: int) -> int:
    """Return the real-time priority of the process at the other end of a socket; 0 if none is known."""
    with suppress(OSError), socket.socket(fileno=os.dup(fd)) as connection:
        if pid := peer_credentials(connection)[0]:
            return os.sched_getparam(pid).sched_priority
    return 0


class ProcessWatch:
    """Signals when the corosync that is listening now exits. It is a Source, like a Handle.

    A connection opened earlier belongs to the same process if a call on it still succeeds afterwards.

    Raises:
        CorosyncError: corosync is not listening.
        ServiceUnavailable: the process cannot be watched from here.
        OSError: this process is out of descriptors.
    """

    def __init__(self) -> None:
        try:
            self._fd = os.pidfd_open(corosync_pid())
        except OSError as error:
            if shortage(error.errno):
                raise
            if error.errno in _ENDED:
                raise CorosyncError("watching corosync's process", LIBRARY) from None
            raise ServiceUnavailable(
                "corosync's process",
                says="cannot be watched",
                why="its connections (qb_ipc_type: socket) would not show that it has exited",
                do="set qb_ipc_type: shm in the system section of corosync.conf, and restart corosync",
            ) from error

    def fileno(self) -> int:
        """Return a descriptor that is readable once the process has exited (pidfd_open(2))."""
        return self._fd

    def take(self, limit: int) -> Iterator[None]:
        """Report that corosync has exited, which is the only event.

        Raises:
            CorosyncError: always.
        """
        del limit
        raise CorosyncError("watching corosync's process", LIBRARY)

    def finalize(self) -> None:
        """Close the descriptor."""
        os.close(self._fd)
