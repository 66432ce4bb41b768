"""A disk with a volatile cache that completes writes out of order. It runs in a guest, behind the kernel's NBD driver.

It does the least that a disk may: a write is stable only if it was forced, or was complete when a flush arrived.
dm-log-writes records the same, but cannot hold back one chosen write.
"""

import errno
import fcntl
import os
import select
import socket
import struct
import threading
import time
from pathlib import Path
from typing import Final, NamedTuple

BLOCK: Final = 4096
SLOW: Final = b"slow "
"""A write that contains this does not complete while `holds` is set."""
_ZEROES: Final = bytes(BLOCK)
_IN_FLIGHT: Final = 8
# From linux/nbd.h.
_SET_SOCK, _SET_BLKSIZE, _DO_IT, _SET_SIZE_BLOCKS, _SET_FLAGS = 0xAB00, 0xAB01, 0xAB03, 0xAB07, 0xAB0A
_HAS_FLUSH_AND_FUA: Final = 0b1101
_READ, _WRITE, _FLUSH = 0, 1, 3
_REQUEST: Final = struct.Struct(">4xHH8sQI")
_SUCCESS: Final = struct.pack(">II", 0x67446698, 0)
_FAILURE: Final = struct.pack(">II", 0x67446698, errno.EIO)


class _Write(NamedTuple):
    handle: bytes
    first: int
    data: bytes
    forced: bool


class VolatileDisk:
    """It exists until the process ends.

    Args:
        flush_overtakes: whether a flush also completes before the writes that arrived earlier.

    Attributes:
        stable: the blocks that a power loss would leave, by number.
        cache: the others.
        reorders: whether the newest write completes first.
        slow: the text that makes a write slow.
        held: set when a slow write has arrived.
        requests: how many have arrived.
        written_blocks: how many those had.
        most_slow_writes: how many slow ones it has had at once.
        refused: a write that contains this text fails; None for no text.
        refuses_flushes: whether those fail.
    """

    def __init__(self, size: int, *, flush_overtakes: bool) -> None:
        self._flush_overtakes = flush_overtakes
        self.stable: dict[int, bytes] = {}
        self.cache: dict[int, bytes] = {}
        self.reorders, self.holds, self.held, self.requests = False, False, threading.Event(), 0
        self.written_blocks = self.most_slow_writes = 0
        self.slow = SLOW
        self.refused: bytes | None = None
        self.refuses_flushes = False
        self._pending: list[_Write] = []
        self._socket, theirs = socket.socketpair()
        self.path = "/dev/nbd0"
        device = os.open(self.path, os.O_RDWR)
        fcntl.ioctl(device, _SET_BLKSIZE, BLOCK)
        fcntl.ioctl(device, _SET_SIZE_BLOCKS, size // BLOCK)
        fcntl.ioctl(device, _SET_FLAGS, _HAS_FLUSH_AND_FUA)
        fcntl.ioctl(device, _SET_SOCK, theirs.detach())
        threading.Thread(target=self._serve, daemon=True).start()
        threading.Thread(target=fcntl.ioctl, args=(device, _DO_IT), daemon=True).start()
        while not int(Path("/sys/block/nbd0/size").read_text()):
            time.sleep(0.05)

    def is_busy(self) -> bool:
        """Whether the kernel has a request in flight, even one that it has not sent yet."""
        return Path("/sys/block/nbd0/stat").read_text().split()[_IN_FLIGHT] != "0"

    def has_slow_write(self) -> bool:
        """Whether one has arrived, and is not complete."""
        return any(self.slow in it.data for it in self._pending)

    def _serve(self) -> None:
        # On the guest's one processor, the filesystem then sends all that it can before anything completes.
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
        while True:
            ready = self._ready()
            if ready and not self.reorders:
                self._complete(ready[0])
            elif select.select([self._socket], [], [], 0 if ready else 0.02)[0]:
                self._receive()
            elif ready:
                self._complete(ready[-1])

    def _ready(self) -> list[_Write]:
        return [it for it in self._pending if not (self.holds and self.slow in it.data)]

    def _receive(self) -> None:
        flags, kind, handle, offset, length = _REQUEST.unpack(self._socket.recv(_REQUEST.size, socket.MSG_WAITALL))
        self.requests += 1
        if kind == _WRITE:
            data = self._socket.recv(length, socket.MSG_WAITALL)
            if self.refused is not None and self.refused in data:
                self._socket.sendall(_FAILURE + handle)
                return
            self._pending.append(_Write(handle, offset // BLOCK, data, bool(flags & 1)))
            self.written_blocks += length // BLOCK
            if self.slow in data:
                self.most_slow_writes = max(self.most_slow_writes, sum(self.slow in it.data for it in self._pending))
                self.held.set()
        elif kind == _FLUSH and self.refuses_flushes:
            self._socket.sendall(_FAILURE + handle)
        elif kind == _FLUSH:
            for write in () if self._flush_overtakes else reversed(self._ready()):
                self._complete(write)
            self.stable.update(self.cache)
            self.cache.clear()
            self._socket.sendall(_SUCCESS + handle)
        elif kind == _READ:
            numbers = range(offset // BLOCK, (offset + length) // BLOCK)
            blocks = (self.cache.get(it) or self.stable.get(it, _ZEROES) for it in numbers)
            self._socket.sendall(b"".join((_SUCCESS, handle, *blocks)))

    def _complete(self, write: _Write) -> None:
        self._pending.remove(write)
        for number, at in enumerate(range(0, len(write.data), BLOCK), write.first):
            block = write.data[at : at + BLOCK]
            if block == _ZEROES and number not in self.stable and number not in self.cache:
                continue  # spares the memory for an empty journal
            self.cache.pop(number, None)
            (self.stable if write.forced else self.cache)[number] = block
        self._socket.sendall(_SUCCESS + write.handle)
