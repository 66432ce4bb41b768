"""The real kernel's fs/dlm: configfs and sysfs, /dev/dlm-monitor, uevents, and the kernel log."""

import errno
import os
import re
import socket
from contextlib import nullcontext
from typing import Final

from libo2cb.kernel.dlm import connects, recoverd
from libo2cb.kernel.dlm.calls import COMMS, Calls, StampedLine
from libo2cb.kernel.dlm.tracker import WITHDRAW
from libo2cb.kernel.o2cb.configfs import RealFs

SYS: Final = "/sys"
MONITOR: Final = "/dev/dlm-monitor"
KMSG: Final = "/dev/kmsg"

_UEVENT: Final = 15
"""NETLINK_KOBJECT_UEVENT, which the socket module does not define."""
_FROM_KERNEL: Final = 1
"""The netlink group of the kernel's own uevents; udevd uses another."""
_RCVBUFFORCE: Final = 33
"""SO_RCVBUFFORCE, which the socket module does not define."""
_BUFFER: Final = 4 << 20
_MESSAGE: Final = 8192
_PREFIX: Final = "/kernel/dlm/"
_ESCAPED: Final = re.compile(rb"\\x([0-9a-f]{2})")


class RealDlm(RealFs):
    """DlmFs on the real kernel.

    Args:
        root: where sysfs is mounted.
    """

    def __init__(self, root: str = SYS) -> None:
        super().__init__(root)

    def rmdir(self, path: str) -> None:
        """Remove a directory. That of a node does not wait for a connect to the node."""
        *parents, name = path.split("/")
        is_node = tuple(parents) == COMMS and name.isdecimal()
        with connects.removing(Calls(self), int(name)) if is_node else nullcontext():
            super().rmdir(path)

    def read(self, path: str) -> bytes:
        """Read an attribute. If the kernel removes it meanwhile, that is ENOENT, as it would be a moment later."""
        try:
            return super().read(path)
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), path) from error

    def write(self, path: str, value: bytes) -> None:
        """Write an attribute. A STOP does not wait for a connect."""
        is_stop = path.endswith("/control") and value == b"0"
        with connects.stopping(Calls(self)) if is_stop else nullcontext():
            super().write(path, value)

    def is_recovery_computing(self) -> bool:
        """Return whether the recovery thread of any lockspace is using a processor."""
        return recoverd.is_computing()

    def open_monitor(self) -> int:
        """Open /dev/dlm-monitor and return the descriptor."""
        return os.open(MONITOR, os.O_RDWR | os.O_CLOEXEC)

    def is_monitor(self, descriptor: int) -> bool:
        """Return whether a descriptor refers to /dev/dlm-monitor."""
        return os.fstat(descriptor).st_rdev == os.stat(MONITOR).st_rdev  # noqa: PTH116 (to match os.fstat)

    def open_events(self, kept: int | None = None) -> "Uevents":
        """Open a new uevent socket, or adopt a predecessor's with its queued events."""
        return Uevents(kept)

    def open_log(self) -> "KernelLog":
        """Open the kernel log at its oldest message."""
        return KernelLog()


class Uevents:
    """Reads the kernel's uevents from netlink."""

    def __init__(self, kept: int | None = None) -> None:
        if kept is not None:
            self._socket = socket.socket(fileno=kept)
            self._socket.setblocking(False)
            self._socket.set_inheritable(False)
            return
        kind = socket.SOCK_DGRAM | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC
        self._socket = socket.socket(socket.AF_NETLINK, kind, _UEVENT)
        try:
            self._socket.setsockopt(socket.SOL_SOCKET, _RCVBUFFORCE, _BUFFER)
            self._socket.bind((0, _FROM_KERNEL))
        except OSError:
            self._socket.close()
            raise

    def fileno(self) -> int:
        """Return a descriptor that is readable when there are new events."""
        return self._socket.fileno()

    def to_keep(self) -> int:
        """Return the socket's descriptor; events queue in it for as long as any process has it open."""
        return self._socket.fileno()

    def read(self) -> tuple[list[tuple[str, str]], bool]:
        """Return all new events of lockspaces, and True if none was lost."""
        messages, whole = self.receive()
        return list(filter(None, map(_event, messages))), whole

    def receive(self) -> tuple[list[bytes], bool]:
        """Return all new uevents of any subsystem, unparsed, and True if none was lost."""
        found: list[bytes] = []
        whole = True
        while True:
            try:
                data, (sender, _) = self._socket.recvfrom(_MESSAGE)
            except BlockingIOError:
                return found, whole
            except OSError as error:
                if error.errno != errno.ENOBUFS:
                    raise
                whole = False
                continue
            # Any root process can send to this group too; only the kernel has sender id 0.
            if sender == 0:
                found.append(data)

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()


def _event(data: bytes) -> tuple[str, str] | None:
    """Parse a uevent into action and lockspace; None if it is about something else."""
    head, *variables = os.fsdecode(data).split("\0")
    action, _, path = head.partition("@")
    if not path.startswith(_PREFIX):
        return None
    recover = any(
        name == "RELEASE_RECOVER" and value != "0" for name, _, value in (v.partition("=") for v in variables)
    )
    return WITHDRAW if action == "offline" and recover else action, path.removeprefix(_PREFIX)


class KernelLog:
    """Reads /dev/kmsg, starting at its oldest message."""

    def __init__(self) -> None:
        self._fd = os.open(KMSG, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)

    def fileno(self) -> int:
        """Return a descriptor that is readable when there are new messages."""
        return self._fd

    def read(self) -> tuple[list[str], bool]:
        """Return all new kernel messages, and True if none was overwritten."""
        found, whole = self.read_numbered()
        return [text for _, text in found], whole

    def read_numbered(self) -> tuple[list[tuple[int, str]], bool]:
        """Like `read`, with each message's number in this boot."""
        found: list[tuple[int, str]] = []
        whole = True
        while True:
            try:
                record = os.read(self._fd, _MESSAGE)
            except BlockingIOError:
                return found, whole
            except BrokenPipeError:
                whole = False
                continue
            if text := _text(record):
                _, number, microseconds, _ = record.split(b",", 3)
                line = StampedLine(text)
                line.seconds = int(microseconds) / 1e6
                found.append((int(number), line))

    def close(self) -> None:
        """Close the log."""
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


def _text(record: bytes) -> str | None:
    r"""Return the text of a record "LEVEL,NUMBER,TIME,FLAGS;TEXT", or None if it was written from user space."""
    head, _, rest = record.partition(b";")
    if int(head.split(b",", 1)[0]) >> 3:  # the facility, which is 0 only for the kernel
        return None
    line = rest.partition(b"\n")[0]
    return os.fsdecode(_ESCAPED.sub(lambda found: bytes([int(found[1], 16)]), line) if b"\\" in line else line)
