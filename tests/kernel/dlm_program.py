"""Creates lockspaces on a real kernel, by libdlm's requests or by mount(2)."""

import ctypes
import os
import struct
from pathlib import Path
from typing import Final

CONTROL: Final = "/dev/dlm-control"
VERSION: Final = (6, 0, 2)
MAKE: Final = 4
END: Final = 5
NEW_ONLY: Final = 8
LENGTH: Final = 120


def make(name: str, *, new_only: bool = False) -> None:
    """Create or share a lockspace. Blocks as mount(2) does."""
    _ask(MAKE, NEW_ONLY if new_only else 0, 0, os.fsencode(name))


def end(name: str) -> None:
    """Leave a lockspace. Blocks as umount(2) does."""
    _ask(END, 0, os.minor(Path(f"/dev/dlm_{name}").stat().st_rdev), b"")


def mount(device: str, point: Path, options: str) -> None:
    """Mount an OCFS2 volume."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.mount(device.encode(), os.fsencode(point), b"ocfs2", ctypes.c_ulong(0), options.encode()):
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))


def _ask(command: int, flags: int, number: int, name: bytes) -> None:
    request = struct.pack("=3IBB2xII", *VERSION, command, 1, flags, number) + name
    descriptor = os.open(CONTROL, os.O_RDWR | os.O_CLOEXEC)
    try:
        os.write(descriptor, request.ljust(LENGTH + len(name), b"\0"))
    finally:
        os.close(descriptor)
