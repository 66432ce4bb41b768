"""Asks the kernel about sockets, as `ss` does. See sock_diag(7); the socket module defines none of its numbers."""

import os
import socket
import struct
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

BY_FAMILY, DESTROY = 20, 21
ACKNOWLEDGE, DUMP = 0x004, 0x300
_NETLINK_SOCK_DIAG, _REQUEST = 4, 0x001
_MESSAGE: Final = struct.Struct("=IHHII")
_ALL_STATES, _SHOW_VFS, _VFS = 0xFFFFFFFF, 2, 1
_UNIX_QUERY: Final = struct.Struct("=B3xI4xI8x")
_UNIX_ANSWER: Final = struct.Struct("=4xI8x2xH4xI")
"""The layout of an answer: the socket's inode, the type of its first attribute, and for the type _VFS the device."""
_MINOR_BITS: Final = 20


def connect() -> socket.socket:
    """Return a netlink socket to pass to `ask`."""
    return socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, _NETLINK_SOCK_DIAG)


def ask(kernel: socket.socket, kind: int, flags: int, query: bytes) -> Iterator[bytes]:
    """Send a request, and yield the answers. The last message has only an error number."""
    kernel.send(_MESSAGE.pack(_MESSAGE.size + len(query), kind, _REQUEST | flags, 0, 0) + query)
    while True:
        data = kernel.recv(1 << 16)
        while data:
            length, answer_kind, *_ = _MESSAGE.unpack_from(data)
            body, data = data[_MESSAGE.size : length], data[length + -length % 4 :]
            if answer_kind == BY_FAMILY:
                yield body
            elif code := -struct.unpack_from("=i", body)[0]:
                raise OSError(code, os.strerror(code))
            else:
                return


def bound_devices() -> dict[str, int]:
    """Return the device on which each Unix socket is bound, by the socket's name in /proc/PID/fd.

    The result is empty if the kernel does not answer such requests.
    """
    found = {}
    with suppress(OSError), connect() as kernel:
        for answer in ask(kernel, BY_FAMILY, DUMP, _UNIX_QUERY.pack(socket.AF_UNIX, _ALL_STATES, _SHOW_VFS)):
            inode, attribute, device = _UNIX_ANSWER.unpack_from(answer.ljust(_UNIX_ANSWER.size, b"\0"))
            if attribute == _VFS:
                found[f"socket:[{inode}]"] = os.makedev(*divmod(device, 1 << _MINOR_BITS))
    return found
