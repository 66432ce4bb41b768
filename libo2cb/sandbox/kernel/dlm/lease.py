"""Simulates /dev/dlm-monitor with a lock that lasts while any process has a copy of its descriptor.

An open file description lock is released on the last close, even after a kill, and can be tested without taking it.
That matches how the kernel tracks whether the device is open.
"""

import fcntl
import os
import struct
from pathlib import Path

_FLOCK = struct.Struct("hhqqi4x")


def take(descriptor: int) -> None:
    """Take a shared lock on a descriptor that is open for reading and writing."""
    fcntl.fcntl(descriptor, fcntl.F_OFD_SETLK, _FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0))


def taken(path: Path) -> bool:
    """Return whether any process has a lock on the file."""
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CLOEXEC)
    except FileNotFoundError:
        return False
    try:
        asked = _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, 0, 0, 0)
        return bool(_FLOCK.unpack(fcntl.fcntl(descriptor, fcntl.F_OFD_GETLK, asked))[0] != fcntl.F_UNLCK)
    finally:
        os.close(descriptor)
