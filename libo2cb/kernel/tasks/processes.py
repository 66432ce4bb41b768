"""Process identities that are safe against pid reuse, and finding the process that holds a socket name.

A process is identified by its pid and its start time in clock ticks since boot (field 22 of /proc/PID/stat, see
proc(5)). Wall-clock start times do not work: they derive from a boot time that moves when the clock is set, so one NTP
step would make every live process look dead.
"""

import errno
import os
import re
import signal
import socket
import struct
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Self

from libo2cb.kernel.tasks import procfs

UNKNOWN_PROGRAM: Final = "unknown"
_STATE = 0  # fields of /proc/PID/stat, counted after the program name
_START_TIME = 19
_STAT_BYTES: Final = 4096  # about fifty numbers; one read returns them all
_DEAD: Final = "ZXx"
_SOCKET_LINE: Final = re.compile(rb"\S+: (?:\S+ ){5} *(?P<inode>\d+) (?P<name>.*)", re.DOTALL)
_PENDING: Final = re.compile(rb"^ShdPnd:\s*(\w+)", re.MULTILINE)
_INTERRUPTS: Final = 1 << signal.SIGINT - 1 | 1 << signal.SIGTERM - 1
_UCRED: Final = struct.Struct("=iII")


@dataclass(frozen=True, slots=True, order=True)
class Process:
    """One process, distinct from any other that had or will have its pid.

    Attributes:
        pid: process id in our own pid namespace.
        started: start time in clock ticks since boot.
    """

    pid: int
    started: int

    @classmethod
    def of(cls, pid: int) -> Self | None:
        """Return the process that has this pid now; None if there is none or it is a zombie."""
        return cls.named(pid)[0]

    @classmethod
    def named(cls, pid: int) -> tuple[Self | None, str]:
        """Return the process that has this pid now and its program name, from one read of /proc.

        Returns:
            The process, or None if there is none or it is a zombie; and the name as `program_name` gives it.
        """
        found = _stat(pid)
        if found is None:
            return None, UNKNOWN_PROGRAM
        state, started, raw = found
        name = _text(raw) if b"\\" not in raw else program_name(pid)  # some kernels escape it there
        return (cls(pid, started) if state not in _DEAD or _has_other_threads(pid) else None), name

    @classmethod
    def current(cls) -> Self:
        """Return the calling process.

        Raises:
            OSError: /proc is not mounted.
        """
        process = cls.of(os.getpid())
        if process is None:
            raise OSError(errno.ENOENT, "this process cannot find itself: is /proc mounted?", "/proc")
        return process

    def alive(self) -> bool:
        """Return whether this process is still running. A zombie is not: it holds no files or sockets."""
        found = _stat(self.pid)
        if found is None:
            return False
        state, started, _ = found
        return started == self.started and (state not in _DEAD or _has_other_threads(self.pid))

    def is_interrupted(self) -> bool:
        """Return whether this process has been sent a SIGINT or SIGTERM that it has yet to act on."""
        try:
            with open(f"/proc/{self.pid}/status", "rb") as file:  # noqa: PTH123 (each mount pays for it)
                pending = _PENDING.search(file.read())
        except OSError:
            return False
        return pending is not None and bool(int(pending[1], 16) & _INTERRUPTS) and self.alive()

    def kill(self, sig: signal.Signals = signal.SIGKILL) -> bool:
        """Send a signal to this process, never to a later one that reuses its pid.

        Returns:
            Whether the process still existed.

        Raises:
            PermissionError: it belongs to another user.
        """
        try:
            descriptor = os.pidfd_open(self.pid)
        except ProcessLookupError:
            return False
        except OSError as error:
            if error.errno in (errno.EINVAL, errno.ENOENT):  # invalid pid, or a thread id (EINVAL until Linux 6.8)
                return False
            raise
        try:
            # The pidfd refers to whichever process had the pid when it was opened. If A exited earlier and B reused its
            # pid, the start time is B's. If A exits from here on, the signal reaches no process.
            if not self.alive():
                return False
            signal.pidfd_send_signal(descriptor, sig)
        except ProcessLookupError:
            return False
        finally:
            os.close(descriptor)
        return True

    @property
    def program(self) -> str:
        """The program name; UNKNOWN_PROGRAM if the process has exited."""
        name = program_name(self.pid)
        return name if self.alive() else UNKNOWN_PROGRAM

    def __str__(self) -> str:
        return f"pid {self.pid} ({self.program})"


def program_name(pid: int) -> str:
    """Return the program name of a pid, at most 15 bytes as in ps(1); UNKNOWN_PROGRAM if it has exited.

    The command line would be more informative, but reading it can block on the other process's memory lock.
    """
    try:
        raw = Path(f"/proc/{pid}/comm").read_bytes()
    except OSError:
        return UNKNOWN_PROGRAM
    return _text(raw.rstrip(b"\n"))


def _text(name: bytes) -> str:
    return name.decode("utf-8", "surrogateescape") or UNKNOWN_PROGRAM


def set_program_name(name: str) -> None:
    """Set this process's name for ps(1) and error messages. Truncated to 15 bytes; failure is ignored."""
    try:
        Path("/proc/self/comm").write_bytes(name.encode("utf-8", "surrogateescape")[:15])
    except OSError:
        return


def connect_to_daemon(sock: socket.socket, name: str) -> None:
    """Connect to a Unix socket; fail with ECONNREFUSED if only the service manager holds it open.

    Raises:
        OSError: as connect(2) does.
    """
    sock.connect(socket_address(name))
    pid, _, _ = peer_credentials(sock)  # of the last process that called listen(2)
    if pid and name.startswith("@"):
        try:
            os.kill(pid, 0)
        except ProcessLookupError:
            raise ConnectionRefusedError(errno.ECONNREFUSED, os.strerror(errno.ECONNREFUSED)) from None
        except PermissionError:
            pass


def socket_address(name: str) -> bytes:
    """Return a Unix socket address as bytes. A leading "@" means an abstract name, anything else a path."""
    raw = os.fsencode(name)
    return b"\0" + raw[1:] if raw.startswith(b"@") else raw


def peer_credentials(connected: socket.socket) -> tuple[int, int, int]:
    """Return pid, uid and gid of the peer of a connected Unix socket (SO_PEERCRED).

    They date from the peer's connect() or listen(). The pid is 0 if the peer is in a pid namespace that we cannot see.
    """
    pid, uid, gid = _UCRED.unpack(connected.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size))
    return pid, uid, gid


def holder_of(name: str) -> Process | None:
    """Return the process that holds a Unix stream socket name ("@abstract" or a path).

    It first connects to the socket, since the kernel tells any client who called listen(). If that process has passed
    the socket on and exited, or nothing listens, it searches the open files of all processes; those of other users need
    root. This can take about 100 ms on a busy machine, so use it at startup and for errors, not on the event loop.
    """
    listener = _listener(name)
    if listener is not None:
        return listener
    for pid in procfs.socket_owners(_inodes_of(name)):
        if process := Process.of(pid):
            return process
    return None


def _inodes_of(name: str) -> set[int]:
    """Return the inodes of the sockets with this name. psutil would miss names that contain a space."""
    wanted = os.fsencode(name)
    try:
        lines = Path("/proc/net/unix").read_bytes().split(b"\n")[1:]
    except OSError:
        return set()
    found = (_SOCKET_LINE.fullmatch(line) for line in lines)
    return {int(match["inode"]) for match in found if match is not None and match["name"] == wanted}


def _listener(name: str) -> Process | None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        try:
            probe.connect(socket_address(name))
        except (OSError, ValueError):
            return None
        return Process.of(peer_credentials(probe)[0])


def _stat(pid: int) -> tuple[str, int, bytes] | None:
    """Return state, start time and program name from one read, so that all belong to the same process."""
    if pid <= 0:
        return None
    try:
        descriptor = os.open(f"/proc/{pid}/stat", os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        raw = os.read(descriptor, _STAT_BYTES)
    except OSError:  # it has exited since the open
        return None
    finally:
        os.close(descriptor)
    # The name is in parentheses and may itself contain spaces and parentheses, so split at the last one.
    head, _, tail = raw.rpartition(b")")
    fields = tail.split()
    return fields[_STATE].decode("ascii"), int(fields[_START_TIME]), head.partition(b"(")[2]


def _has_other_threads(pid: int) -> bool:
    """Return whether a "zombie" is only the main thread of a process whose other threads still run."""
    return len(procfs.threads(pid)) > 1
