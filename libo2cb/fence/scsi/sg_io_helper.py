"""A program that sends SCSI commands for sg_io.py, each in a thread. It imports nothing of ours, to start quickly.

Its standard input is a packet socket, and it exits when that is closed. Each packet is one request, and carries a
descriptor for the answer: GOOD followed by the data, or nothing after any kind of failure. A daemon may start this file
after a package update has replaced it, so that format must stay.
"""

import ctypes
import fcntl
import os
import socket
import struct
import threading
from contextlib import suppress
from typing import Final

REQUEST: Final = struct.Struct("10s24s")
"""A request: the command, and its parameter list if it is a PERSISTENT RESERVE OUT. The device file's name follows."""
GOOD: Final = b"+"
RESERVE_IN: Final = 0x5E
RESERVE_OUT: Final = 0x5F
DATA_BYTES: Final = 8192
"""The most bytes that a disk may return. This and the kernel's time-out are the same as with sg_persist."""
_MILLISECONDS: Final = 60_000
_SG_IO: Final = 0x2285
_TO_DEVICE, _FROM_DEVICE = -2, -3
_CHECK_CONDITION: Final = 2


class _Header(ctypes.Structure):
    """struct sg_io_hdr of <scsi/sg.h>."""

    _fields_ = (
        *((name, ctypes.c_int) for name in ("interface_id", "dxfer_direction")),
        *((name, ctypes.c_ubyte) for name in ("cmd_len", "mx_sb_len")),
        ("iovec_count", ctypes.c_ushort),
        ("dxfer_len", ctypes.c_uint),
        ("dxferp", ctypes.c_void_p),
        ("cmdp", ctypes.c_char_p),
        ("sbp", ctypes.c_void_p),
        *((name, ctypes.c_uint) for name in ("timeout", "flags", "pack_id")),
        ("usr_ptr", ctypes.c_void_p),
        *((name, ctypes.c_ubyte) for name in ("status", "masked_status", "msg_status", "sb_len_wr")),
        *((name, ctypes.c_ushort) for name in ("host_status", "driver_status")),
        *((name, ctypes.c_uint) for name in ("resid", "duration", "info")),
    )


def _send(device: int, command: bytes, parameters: bytes) -> bytes:
    direction, content = (_TO_DEVICE, parameters) if command[0] == RESERVE_OUT else (_FROM_DEVICE, bytes(DATA_BYTES))
    for _ in range(2):  # the first command after a change by another node gets a unit attention
        data = ctypes.create_string_buffer(content, len(content))
        header = _Header(ord("S"), direction, cmd_len=len(command), cmdp=command, timeout=_MILLISECONDS)
        header.dxferp, header.dxfer_len = ctypes.addressof(data), len(data)
        fcntl.ioctl(device, _SG_IO, header)
        if not (header.status or header.host_status or header.driver_status):
            return GOOD + data.raw[: max(0, len(data) - header.resid)]
        if header.status != _CHECK_CONDITION:
            break
    return b""


def _serve(request: bytes, answer: int) -> None:
    with suppress(OSError):
        # Read-only, because udev probes a disk again each time that it was open for writing.
        device = os.open(request[REQUEST.size :], os.O_RDONLY | os.O_NONBLOCK)
        try:
            result = _send(device, *REQUEST.unpack_from(request))
        finally:
            os.close(device)
        os.write(answer, result)
    os.close(answer)


def main() -> None:
    """Serve requests until the parent closes the socket."""
    with socket.socket(fileno=0) as parent:
        while True:
            request, descriptors, _, _ = socket.recv_fds(parent, DATA_BYTES, 1)
            if not request:
                return
            for answer in descriptors:
                try:
                    threading.Thread(target=_serve, args=(request, answer)).start()
                except RuntimeError:
                    os.close(answer)


if __name__ == "__main__":
    main()
