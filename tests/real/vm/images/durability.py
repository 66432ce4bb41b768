"""Runs in a guest: makes each write of test_durability.py, and finds out whether a power loss would have kept it.

The stable blocks are copied at each acknowledgement. Each copy is then mounted, which replays its journal.
The input is a job in JSON, and the output lists the rows that were lost.
"""

import ctypes
import errno
import fcntl
import json
import os
import select
import shutil
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Final

from tests.real.vm.images.volatile_disk import BLOCK, SLOW, VolatileDisk

DISK_BYTES: Final = 512 << 20
POINT: Final = Path("/mnt/durability")
FILE: Final = POINT / "file"
CLUSTER: Final = 64 << 10
_FIRST, _SECOND = CLUSTER, CLUSTER + 8 * BLOCK
PUNCH_HOLE, MS_RDONLY, _BLKFLSBUF = 3, 1, 0x1261
_OCFS2_IOC_REFLINK: Final = 0x40186F04
_WRITE_AND_WAIT: Final = 7
_IDLE_POLLS: Final = 10
_LIBC: Final = ctypes.CDLL(None, use_errno=True)


def _require(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def fallocate(descriptor: int, mode: int, start: int, size: int) -> None:
    """The system call, which Python offers only without a mode."""
    _require(_LIBC.fallocate(descriptor, mode, ctypes.c_long(start), ctypes.c_long(size)))


def syncfs(descriptor: int) -> None:
    """The system call."""
    _require(_LIBC.syncfs(descriptor))


def sync_file_range(descriptor: int, start: int, size: int) -> None:
    """The system call, which here writes that range and waits for it."""
    _require(_LIBC.sync_file_range(descriptor, ctypes.c_long(start), ctypes.c_long(size), _WRITE_AND_WAIT))


def _behind_multipath(path: str) -> str:
    """A device that has this disk as its only path."""
    table = f"0 {DISK_BYTES // 512} multipath 0 0 1 1 round-robin 0 1 1 {path} 1"
    subprocess.run(("modprobe", "-a", "dm_multipath", "dm_round_robin"), check=True)
    for words in (("create", "lun", "--table", table), ("mknodes",)):
        subprocess.run(("dmsetup", *words), check=True, env=os.environ | {"DM_DISABLE_UDEV": "1"})
    return "/dev/mapper/lun"


def _share(descriptor: int, copy: Path) -> None:
    """Copy the file, by OCFS2's own reflink if the volume has that. Our module lets cp share nothing."""
    old, new = (ctypes.create_string_buffer(bytes(path)) for path in (FILE, copy))
    try:
        fcntl.ioctl(descriptor, _OCFS2_IOC_REFLINK, struct.pack("QQQ", *map(ctypes.addressof, (old, new)), 0))
    except OSError as error:
        if error.errno not in {errno.ENOTTY, errno.EOPNOTSUPP}:
            raise
        shutil.copy(FILE, copy)


def prepare(place: str) -> None:
    """Make a durable file whose second cluster is such a place."""
    with FILE.open("w+b", buffering=0) as file:
        file.write(b"o" * CLUSTER * (3 if place in {"written", "discarded", "shared"} else 1))
        os.fsync(file)
        if place == "hole":
            file.truncate(3 * CLUSTER)
        elif place == "preallocated":
            os.posix_fallocate(file.fileno(), CLUSTER, 2 * CLUSTER)
        elif place == "discarded":
            fallocate(file.fileno(), PUNCH_HOLE, CLUSTER, CLUSTER)
        elif place == "shared":  # as far as the volume can share extents
            _share(file.fileno(), POINT / "copy")
        os.utime(FILE, (0, 0))  # or the result would depend on whether the clock ticks before the write
        syncfs(file.fileno())


class Trials:
    """Each begins on the same, empty filesystem."""

    def __init__(
        self, writer: str, mkfs: list[str], options: str, *, flush_overtakes: bool = True, multipath: bool = False
    ) -> None:
        self._writer, self._options = writer, options
        self._fstype = mkfs[0].removeprefix("mkfs.")
        self._disk = VolatileDisk(DISK_BYTES, flush_overtakes=flush_overtakes)
        self._device = _behind_multipath(self._disk.path) if multipath else self._disk.path
        POINT.mkdir(parents=True, exist_ok=True)
        subprocess.run((*mkfs, self._device), check=True, stdout=subprocess.DEVNULL)
        with self._mounted(self._disk.stable | self._disk.cache):
            FILE.touch()  # OCFS2 writes megabytes for its first inode
        self._empty = self._disk.stable | self._disk.cache

    def keeps(self, how: str, promise: str, place: str) -> bool:
        """Whether the stable blocks have the data after each acknowledgement."""
        disk, texts = self._disk, {_FIRST: SLOW, _SECOND: b"new data"}
        with self._mounted(self._empty), ExitStack() as running:

            def start(at: int) -> subprocess.Popen:
                command = (self._writer, FILE, str(at), texts[at], how, promise)
                return running.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

            prepare(place)
            disk.stable.update(disk.cache)
            disk.reorders, first = True, None
            if how.startswith("two"):
                disk.held.clear()
                disk.holds, first = True, start(_FIRST)
                while not (disk.held.is_set() or select.select([first.stdout], [], [], 0.01)[0]):
                    pass
            moments = [(self._at_acknowledgement(start(_SECOND)), [_SECOND])]
            disk.holds = False
            if first:
                moments.append((self._at_acknowledgement(first), [_FIRST, _SECOND]))
            disk.reorders = False
        return all(self._has(blocks, {at: texts[at] for at in places}) for blocks, places in moments)

    def _release_when_idle(self, process: subprocess.Popen) -> None:
        """Wait for its output or its end. The slow write is let go if nothing else happens any more."""
        idle, requests = 0, 0
        while not select.select([process.stdout], [], [], 0.01)[0]:
            alone = Path("/proc/loadavg").read_text().split()[3].startswith("1/")
            idle, requests = idle + alone if requests == self._disk.requests else 0, self._disk.requests
            if idle >= _IDLE_POLLS:
                self._disk.holds = False

    def _at_acknowledgement(self, writer: subprocess.Popen) -> dict[int, bytes]:
        """The stable blocks. A filesystem may make this writer wait for the slow write, which is then let go."""
        self._release_when_idle(writer)
        blocks = dict(self._disk.stable)
        assert writer.stdout.readline(), f"{writer.args} has failed"
        return blocks

    def _has(self, blocks: dict[int, bytes], texts: dict[int, bytes]) -> bool:
        with self._after_power_loss(blocks):
            data = FILE.read_bytes()
        return all(data[at : at + BLOCK] == text.ljust(BLOCK, b"\0") for at, text in texts.items())

    @contextmanager
    def _after_power_loss(self, blocks: dict[int, bytes]) -> Iterator[None]:
        # GFS2 does not wait for the last write of a replay, so a writable mount can fail: test_gfs2_replay.py.
        with self._mounted(blocks, MS_RDONLY):
            yield
            while self._disk.is_busy():
                time.sleep(0.01)

    @contextmanager
    def _mounted(self, blocks: dict[int, bytes], flags: int = 0) -> Iterator[None]:
        with Path(self._device).open("rb") as device:
            fcntl.ioctl(device, _BLKFLSBUF)
        self._disk.stable, self._disk.cache = dict(blocks), {}
        source, fstype, options = (it.encode() for it in (self._device, self._fstype, self._options))
        _require(_LIBC.mount(source, bytes(POINT), fstype, flags, options))
        try:
            yield
        finally:
            _require(_LIBC.umount(bytes(POINT)))


if __name__ == "__main__":
    job = json.load(sys.stdin)
    rows = job.pop("rows")
    trials = Trials(**job)
    print(json.dumps([row for row in rows if not trials.keeps(*row)]))
