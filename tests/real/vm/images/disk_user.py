"""Uses an image as a virtual machine does, through QEMU's block layer. Runs in a guest, and needs only Python itself.

    disk_user.py write FIRST COUNT REST STOP SERVER...    COUNT requests, or fewer if the file STOP appears
    disk_user.py read SERVER...                           print "BLOCK NUMBER" for each block that is not zero

SERVER is a command line of qemu-nbd, without a socket. The writer numbers its requests from FIRST, and keeps eight in
flight beside a flush. It pauses for REST milliseconds after every sixteen.
Its output is the ledger that expected.py describes. With DISCARDS=no in its environment, it sends only writes.
With FORCES=yes, a quarter of its writes are forced, and half of its requests go into a cluster that has one in flight.
"""

import os
import random
import socket
import struct
import subprocess
import sys
import time
from contextlib import contextmanager

BLOCK = 4096
SLOT = 16
"""Blocks in a cluster of qcow2. No two requests in flight share a block, because their order would be open."""
GARBAGE = -1
_IN_FLIGHT, _BURST = 8, 16
_READ, _DISCONNECT, _FLUSH = 0, 2, 3
_ZEROES = bytes(BLOCK)
_DISCARDS = os.environ.get("DISCARDS") != "no"
_FORCES = os.environ.get("FORCES") == "yes"
_COMMANDS = {"W": 1, "D": 4, "Z": 6}
_FUA = 1 << 16
"""A flag, which precedes the command."""


def content(number, block):
    """What a request writes into a block."""
    return struct.pack("<II", number, block) * (BLOCK // 8)


class Disk:
    """A client of the NBD protocol, with simple replies."""

    def __init__(self, link):
        self._link, self._input = link, link.makefile("rb", 1 << 18)
        self.take(18)
        link.sendall(struct.pack(">I8sII", 3, b"IHAVEOPT", 1, 0))
        self.blocks = struct.unpack(">QH", self.take(10))[0] // BLOCK

    def take(self, size):
        data = self._input.read(size)
        if len(data) < size:
            sys.exit("E qemu-nbd has closed the connection")
        return data

    def send(self, command, number=0, first=0, count=0, data=b""):
        self._link.sendall(struct.pack(">IIQQI", 0x25609513, command, number, first * BLOCK, count * BLOCK) + data)

    def reply(self):
        """The number of the next request that has completed."""
        _, error, number = struct.unpack(">IIQ", self.take(16))
        if error:
            sys.exit(f"E request {number}: {os.strerror(error)}")
        return number


@contextmanager
def opened(server):
    """The server closes the image when its only client has left."""
    path = f"/run/nbd{os.getpid()}"
    with subprocess.Popen((*server, "--socket", path)) as process, socket.socket(socket.AF_UNIX) as link:
        while link.connect_ex(path):
            if process.poll() is not None:
                sys.exit("E qemu-nbd does not start")
            time.sleep(0.05)
        try:
            disk = Disk(link)
            yield disk
            disk.send(_DISCONNECT)
        finally:
            link.shutdown(socket.SHUT_RDWR)
    if process.returncode:
        sys.exit(f"E qemu-nbd has ended with {process.returncode}")


def _say(*words):
    os.write(1, f"{' '.join(map(str, words))}\n".encode())


def _choose(chance, slots, flying):
    """The kind, first block and length of a request, given the blocks of those in flight."""
    busy = [blocks.start // SLOT for blocks in flying]
    while True:
        slot = chance.choice(busy) if _FORCES and busy and chance.random() < 0.5 else chance.randrange(slots)
        [kind] = chance.choices("WDZ", (18, 1, 1) if _DISCARDS else (1, 0, 0))
        count = SLOT if kind == "D" else chance.choice((1, 1, 4, SLOT))
        first = slot * SLOT + chance.randrange(0, SLOT, count)
        overlaps = any(first < blocks.stop and blocks.start < first + count for blocks in flying)
        if slot not in busy or (_FORCES and not overlaps):
            return kind, first, count


def _send_all(disk, chance, numbers):
    """Return when all that was sent is flushed. A flush covers only what had completed before it was sent."""
    flying, forced, completed, covered = {}, set(), [], []
    while True:
        while len(flying) < _IN_FLIGHT and (number := next(numbers, None)):
            kind, first, count = _choose(chance, disk.blocks // SLOT, flying.values())
            flying[number] = range(first, first + count)
            if _FORCES and kind == "W" and chance.random() < 0.25:
                forced.add(number)
            _say(kind, number, first, count)
            data = b"".join(content(number, first + at) for at in range(count)) if kind == "W" else b""
            disk.send(_COMMANDS[kind] | _FUA * (number in forced), number, first, count, data)
        if completed and not covered:
            covered, completed = completed, []
            disk.send(_FLUSH)
        if not (flying or covered):
            return
        if not (number := disk.reply()):
            _say("F", *covered)
            covered = []
            continue
        del flying[number]
        if number in forced:
            _say("F", number)
        else:
            completed.append(number)


def write(first, count, rest, stop, server):
    chance, end = random.Random(first), first + count  # noqa: S311 (no secret)
    step = _BURST if rest else 1000
    with opened(server) as disk:
        for start in range(first, end, step):
            _send_all(disk, chance, iter(range(start, min(start + step, end))))
            if os.access(stop, os.F_OK):
                break
            time.sleep(rest / 1000)
    _say("END")


def read(server):
    with opened(server) as disk:
        for first in range(0, disk.blocks, 256):
            count = min(256, disk.blocks - first)
            disk.send(_READ, 1, first, count)
            disk.reply()
            for block in range(first, first + count):
                piece = disk.take(BLOCK)
                if piece != _ZEROES:
                    number = int.from_bytes(piece[:4], "little")
                    print(block, number if number and piece == content(number, block) else GARBAGE)


if __name__ == "__main__":
    if sys.argv[1] == "write":
        write(*map(int, sys.argv[2:5]), sys.argv[5], sys.argv[6:])
    else:
        read(sys.argv[2:])
