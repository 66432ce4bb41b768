"""Sends the frequent SCSI commands through the ioctl SG_IO, which spares a process for each. None changes a key.

Only an ordinary, successful answer is used. After any other, the caller repeats the command with sg_persist, which also
words the error. The ioctl is made by a child process that stays (sg_io_helper.py): on a dead path it cannot be
interrupted, and would keep a daemon from exiting.

Each function blocks, and raises TimeoutError if the path does not answer.
"""

import os
import select
import socket
import struct
import subprocess
import sys
import threading
import time
from contextlib import suppress
from functools import partial
from typing import Final

from libo2cb.fence.scsi import outstanding, sg_io_helper
from libo2cb.fence.scsi.rules import Reading
from libo2cb.fence.scsi.sg_io_helper import DATA_BYTES, GOOD, REQUEST, RESERVE_IN, RESERVE_OUT
from libo2cb.fence.scsi.tools import Persistence
from libo2cb.kernel.disks import block

_COMMAND: Final = struct.Struct(">BB5xHx")  # operation, service action, length of the data
_REGISTRATION: Final = struct.Struct(">QQ4x?3x")  # old key, new key, APTPL
_RESERVATION: Final = struct.Struct(">Q5xB2x")  # holder, scope and type
_HEADER_BYTES: Final = 8
_READ_KEYS, _READ_RESERVATION, _REPORT_CAPABILITIES = range(3)
_REGISTER: Final = 0
_REGISTRANTS_ONLY: Final = 5


class _Helper:
    """The child process that makes the ioctls. It is started when needed, and replaced if it takes no request."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._socket: socket.socket | None = None
        self._children: list[subprocess.Popen[bytes]] = []

    def ask(self, path: str, request: bytes, timeout: float) -> bytes:
        """Send a request for a path, and return the answer. Raises OSError."""
        if not outstanding.ioctls.wait(path, time.monotonic() + timeout):
            raise TimeoutError
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        with ours:
            with theirs:
                self._submit(request + os.fsencode(path), theirs, timeout)
            ours.settimeout(timeout)
            try:
                return ours.recv(len(GOOD) + DATA_BYTES)
            except TimeoutError:
                outstanding.ioctls.add(path, partial(_close_if_answered, ours.detach()))
                raise

    def _submit(self, request: bytes, answer: socket.socket, timeout: float) -> None:
        with self._lock:
            self._socket = self._socket or self._start(timeout)
            try:
                socket.send_fds(self._socket, [request], [answer.fileno()])
            except OSError:
                self._socket.close()  # it still finishes the commands that it has
                self._socket = None
                raise

    def _start(self, timeout: float) -> socket.socket:
        self._children = [child for child in self._children if child.poll() is None]
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        command, null = (sys.executable, "-I", "-S", sg_io_helper.__file__), subprocess.DEVNULL
        with ours, theirs:
            child = subprocess.Popen(command, stdin=theirs.fileno(), stdout=null, stderr=null, cwd="/")  # noqa: S603 (ours)
            self._children.append(child)
            ours.settimeout(timeout)
            return ours.dup()


_helper: Final = _Helper()


def _close_if_answered(descriptor: int) -> bool:
    """Whether a request that has timed out has ended by now. Its answer is too old to be used."""
    poll = select.poll()
    poll.register(descriptor, select.POLLIN)
    if not poll.poll(0):
        return False
    os.close(descriptor)
    return True


def is_scsi_device(path: str) -> bool:
    """Whether this is a single path to a SCSI disk."""
    with suppress(OSError):
        number = block.number_text(os.stat(path).st_rdev)  # noqa: PTH116 (this runs for each command)
        return os.access(f"{block.BY_NUMBER}/{number}/device/scsi_level", os.F_OK)
    return False


def _send(path: str, action: int, timeout: float, parameters: bytes = b"") -> bytes | None:
    """Send PERSISTENT RESERVE OUT if there are parameters, else IN. Returns the data; None after a failure."""
    command = _COMMAND.pack(RESERVE_OUT if parameters else RESERVE_IN, action, len(parameters) or DATA_BYTES)
    try:
        answer = _helper.ask(path, REQUEST.pack(command, parameters), timeout)
    except TimeoutError:
        raise TimeoutError(f"{path} did not answer within {timeout:g} s") from None
    except OSError:
        return None
    return answer.removeprefix(GOOD) if answer else None


def _payload(data: bytes) -> bytes | None:
    """The data of a PERSISTENT RESERVE IN answer without its header; None if it is cut short."""
    end = _HEADER_BYTES + int.from_bytes(data[4:_HEADER_BYTES])
    return data[_HEADER_BYTES:end] if len(data) >= end else None


def parse(path: str, reservation: bytes, keys: bytes) -> Reading | None:
    """Parse the data of READ RESERVATION and READ KEYS; None if anything about it is unusual. Pure."""
    held, packed = _payload(reservation), _payload(keys)
    if held is None or packed is None or len(packed) % 8 or len(held) not in {0, _RESERVATION.size}:
        return None
    listed = tuple(sorted(key for (key,) in struct.iter_unpack(">Q", packed)))
    holder, kind = _RESERVATION.unpack(held) if held else (0, 0)
    if held and (kind != _REGISTRANTS_ONLY or holder not in listed):
        return None
    return Reading(
        path, frozenset(listed), reserved=bool(held), holder=holder, listed=listed, generation=int.from_bytes(keys[:4])
    )


def read(path: str, timeout: float) -> Reading | None:
    """Read the reservation and then the keys. Return None if the caller has to repeat that with sg_persist."""
    reservation = _send(path, _READ_RESERVATION, timeout)
    keys = reservation and _send(path, _READ_KEYS, timeout)
    return parse(path, reservation, keys) if reservation and keys else None


def persistence(path: str, timeout: float) -> Persistence | None:
    """Ask whether the disk keeps its keys over a restart. Return None if the caller has to use sg_persist."""
    data = _send(path, _REPORT_CAPABILITIES, timeout) or b""
    if len(data) < _HEADER_BYTES:
        return None
    capable, active, has_types = bool(data[2] & 1), bool(data[3] & 1), bool(data[3] & 0x80)
    return Persistence(capable, active) if capable or has_types else None


def renew(path: str, key: int, timeout: float, *, aptpl: bool) -> bool:
    """Replace our key by itself, and return whether the disk has confirmed that."""
    return _send(path, _REGISTER, timeout, _REGISTRATION.pack(key, key, aptpl)) is not None
