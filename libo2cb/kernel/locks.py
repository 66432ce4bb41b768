"""Node-entry locks and the service lock: flocks that are passed between processes as descriptors.

A node-entry lock is an open file description, not a message. The kernel releases it when its last descriptor closes,
whether that is in a daemon that exits or is killed, or in a socket whose reader died. A message would not be safe: A
tells C "B is yours" and is killed. A's successor does not know, and removes B while C links it. With a descriptor, the
kernel refuses the successor's LOCK_EX for as long as C lives and holds it.

Pitfalls, each covered by a test:

- Never unlink, rename or replace the files: a second inode would be a second lock.
- LOCK_UN on any copy of a descriptor releases the lock for all copies. Close the descriptor instead.
- recv() silently drops descriptors. Read a socket that may carry them only with receive().
- A LOCKED without its descriptor is not a grant.
- About 167 unread grants fill a socket. Keep an unsent record with its descriptor, and send it later.
- /proc/locks names the process that took the lock, not the one that holds it.
"""

import array
import errno
import fcntl
import os
import socket
import warnings
from pathlib import Path
from types import TracebackType
from typing import Final, Self

from libo2cb.kernel.limits import MAX_DLM_NODE, MIN_NODE

RECORD: Final = 256
"""Size in bytes of a record on the ordering socket."""

_INT = array.array("i").itemsize
_ANCILLARY_BYTES = socket.CMSG_SPACE(4 * _INT)
"""A record carries at most one descriptor. Room for more lets us detect a peer that sends two."""
_FULL = {errno.EAGAIN, errno.ETOOMANYREFS}
"""The socket is full, or this user has too many descriptors in flight (root is exempt)."""


class Descriptor:
    """An open file descriptor with a single owner. Close it, or use it as a context manager.

    Args:
        fd: the descriptor; this object takes ownership.
        name: a description, for messages.
    """

    __slots__ = ("_fd", "_name")

    def __init__(self, fd: int, name: str = "descriptor") -> None:
        self._fd = fd
        self._name = name

    def __repr__(self) -> str:
        return f"<{self._name} {'closed' if self.closed else self._fd}>"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _t: type[BaseException] | None, _e: BaseException | None, _b: TracebackType | None) -> None:
        self.close()

    def __del__(self) -> None:
        # getattr: a partly constructed object has no _fd. Close here, or a leaked lock would be held forever.
        if getattr(self, "_fd", -1) >= 0:
            warnings.warn(f"{self!r} was never closed", ResourceWarning, stacklevel=2, source=self)
            self.close()

    @property
    def closed(self) -> bool:
        """Whether close was called."""
        return self._fd < 0

    def fileno(self) -> int:
        """Return the descriptor number.

        Raises:
            ValueError: it is closed.
        """
        if self._fd < 0:
            raise ValueError(f"{self._name} is closed")
        return self._fd

    def close(self) -> None:
        """Close the descriptor; idempotent. The lock is released when the last copy in any process is closed."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)


class LockDirectory:
    """The lock files in a node's run directory. Both daemons use the same directory, and it outlives them.

    Args:
        path: the directory; created if missing.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        path.mkdir(mode=0o755, parents=True, exist_ok=True)

    def exclusive(self, number: int) -> Descriptor | None:
        """Lock a node entry in order to change it; return None while a grant is held anywhere.

        Raises:
            ValueError: no driver has a node with this number.
        """
        return self._lock(_node_file(number), fcntl.LOCK_EX)

    def shared(self, number: int) -> Descriptor | None:
        """Return a new grant on a node entry, to be sent and then closed; None while the entry is being changed.

        Raises:
            ValueError: no driver has a node with this number.
        """
        return self._lock(_node_file(number), fcntl.LOCK_SH)

    def hold_service(self) -> Descriptor | None:
        """Take the service lock shared; return None while o2cb_controld is exiting.

        ocfs2_controld holds it while any mount group exists or is joining. With fs/dlm it holds it for as long as a
        lockspace can be created, alongside each copy of the dlm-monitor descriptor.
        """
        return self._lock("service.lock", fcntl.LOCK_SH)

    def claim_service(self) -> Descriptor | None:
        """Take the service lock exclusively, before o2cb_controld exits; return None while ocfs2_controld holds it."""
        return self._lock("service.lock", fcntl.LOCK_EX)

    def _lock(self, name: str, how: int) -> Descriptor | None:
        # flock needs no write access, and a recovery must also end if the run directory has become read-only.
        flags = os.O_RDONLY | os.O_CREAT | os.O_CLOEXEC | os.O_NOFOLLOW
        lock = Descriptor(os.open(self._path / name, flags, 0o600), name)
        try:
            fcntl.flock(lock.fileno(), how | fcntl.LOCK_NB)
        except BlockingIOError:
            lock.close()
            return None
        except BaseException:
            lock.close()
            raise
        return lock


def _node_file(number: int) -> str:
    if not MIN_NODE <= number <= MAX_DLM_NODE:
        raise ValueError(f"node number {number} is outside {MIN_NODE} to {MAX_DLM_NODE}")
    return f"node-{number}.lock"


def send_with_descriptor(sock: socket.socket, record: bytes, fd: int) -> int:
    """Send a record with a copy of a descriptor on a nonblocking AF_UNIX stream socket.

    The descriptor travels with the first byte. Once anything has been sent, the caller closes its own copy and sends
    the rest of the record, without a descriptor and before any other data.

    Returns:
        The number of bytes sent, in practice all. 0 means that nothing was sent, because the socket is full or this
        user has too many descriptors in flight: keep the record and the descriptor, and retry later.

    Raises:
        OSError: the connection is broken.
    """
    try:
        return sock.sendmsg([record], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, array.array("i", [fd]).tobytes())])
    except OSError as error:
        if error.errno in _FULL:
            return 0
        raise


def receive(sock: socket.socket, bufsize: int) -> tuple[bytes, list[Descriptor], int]:
    """Receive bytes and the descriptors that came with them.

    On a stream a descriptor acts as a barrier: one call never reads past the message that carried it. So it belongs to
    the message of the last byte, and one call never returns two messages with descriptors.

    Returns:
        The bytes (empty if the peer closed), the descriptors, and the flags. MSG_CTRUNC means that descriptors were
        lost because this process had no free descriptor numbers.

    Raises:
        BlockingIOError: there is nothing to read.
        OSError: the connection is broken.
    """
    data, ancillary, flags, _ = sock.recvmsg(bufsize, _ANCILLARY_BYTES, socket.MSG_CMSG_CLOEXEC)
    fds = array.array("i")
    for level, kind, payload in ancillary:
        if (level, kind) == (socket.SOL_SOCKET, socket.SCM_RIGHTS):
            fds.frombytes(payload[: len(payload) - len(payload) % _INT])
    return data, [Descriptor(fd, "received descriptor") for fd in fds], flags
