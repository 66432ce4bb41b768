"""The process that touches disks for reader.py. It runs as a script, without access to our packages.

    helper.py SECONDS identify DEVICE...    prints "DEVICE HEX" with the disk's own page of identifiers
    helper.py SECONDS OCFS2_UUID DEVICE...  prints "DEVICE busy" for each that has this volume and is in use

A device that fails, or that does not answer within SECONDS, gets no line and delays no other.
"""

import _thread  # not threading: each join waits for these imports
import os
import struct
import sys
import time
from array import array
from errno import EBUSY
from fcntl import ioctl

_SG_IO, _FROM_DEVICE = 0x2285, -3
_HEADER = struct.Struct("iiBBHIPPPIIiPBBBBHHiII0P")  # struct sg_io_hdr
_STATUSES = slice(13, 19)
_PAGE_BYTES = 0xFF  # some targets refuse more, and the identifiers of the disk itself come first
_INQUIRY = bytes((0x12, 1, 0x83, 0, _PAGE_BYTES, 0))
_BLOCK_SIZES = (512, 1024, 2048, 4096)
_UUID = slice(0x150, 0x160)


def _identify(fd: int) -> str:
    command, page = array("B", _INQUIRY), array("B", bytes(_PAGE_BYTES))
    buffers = page.buffer_info()[0], command.buffer_info()[0], 0
    # A short time-out would start the kernel's error handling, which resets a disk that is merely slow.
    header = _HEADER.pack(ord("S"), _FROM_DEVICE, len(command), 0, 0, len(page), *buffers, 30_000, *(0,) * 12)
    return "" if any(_HEADER.unpack(ioctl(fd, _SG_IO, header))[_STATUSES]) else page.tobytes().hex()


def _holds(fd: int, device: str, uuid: str) -> str:
    start = os.pread(fd, 3 * _BLOCK_SIZES[-1], 0)
    blocks = (start[2 * size : 3 * size] for size in _BLOCK_SIZES)
    if not any(block.startswith(b"OCFSV2") and block[_UUID].hex().upper() == uuid for block in blocks):
        return ""
    # This could make another mount of the device fail. But that has the same lockspace, and would fail anyway.
    try:
        os.close(os.open(device, os.O_RDONLY | os.O_NONBLOCK | os.O_EXCL))
    except OSError as error:
        return "busy" if error.errno == EBUSY else ""
    return ""


def _ask(device: str, what: str, done: "_thread.LockType") -> None:
    try:
        fd = os.open(device, os.O_RDONLY | os.O_NONBLOCK)
        try:
            answer = _identify(fd) if what == "identify" else _holds(fd, device, what)
        finally:
            os.close(fd)
        if answer:
            os.write(1, os.fsencode(f"{device} {answer}\n"))
    except OSError:
        pass
    finally:
        done.release()


def _main(seconds: str, what: str, *devices: str) -> None:
    deadline, running = time.monotonic() + float(seconds), []
    for device in devices:
        running.append(done := _thread.allocate_lock())
        done.acquire()
        _thread.start_new_thread(_ask, (device, what, done))
    for done in running:
        done.acquire(timeout=max(0, deadline - time.monotonic()))
    os.close(1)  # a thread that hangs would keep it open
    os._exit(0)


if __name__ == "__main__":
    _main(*sys.argv[1:])
