"""Probes disks by reading their first block, bypassing the cache.

A helper process does it (probe_helper.py). A thread of ours that waits for a dead disk could not be killed, so the
daemon could neither exit nor be replaced. The helper stays, because starting a process costs twenty times as much as a
read. Its answers are collected with each sample, so they wake nobody.
"""

import asyncio
import errno
import os
import socket
import subprocess
import sys
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import count
from pathlib import Path
from typing import Final

from libo2cb.threads import in_thread
from ocfs2_controld.plugins.health.problems import DiskProbe

MAX_NEW_READS: Final = 32
"""The most test reads that are started after one sample. With more disks than that, they take turns."""
HELPER_SECONDS: Final = 30.0
"""The time after which a helper process that has not even begun a read is replaced."""
_COMMAND: Final = (sys.executable, "-I", "-S", str(Path(__file__).with_name("probe_helper.py")))
DISK_ERRORS: Final = frozenset(
    {
        *(errno.EIO, errno.ETIMEDOUT, errno.ENOLINK, errno.EREMOTEIO, errno.EBADE, errno.ENODATA, errno.EILSEQ),
        *(errno.ENXIO, errno.ENODEV, errno.ENOMEDIUM),
    }
)
"""What the block layer makes of a failed read, and of a device that is gone. Any other error, such as EACCES from a
security module, says nothing about the disk."""


@dataclass(slots=True)
class _Disk:
    error: str = ""
    serial: int = 0  # of the read that has not returned
    thread: int = 0  # which makes that read, once it has begun
    started: float = -float("inf")
    succeeded: int = 0
    failed: int = 0


class DiskProber:
    """Keeps one test read at a time going for each disk. No method blocks."""

    def __init__(self) -> None:
        self._disks: dict[str, _Disk] = {}
        self._reading: dict[int, _Disk] = {}
        self._serials = count(1)
        self._socket: socket.socket | None = None

    def collect(self) -> dict[str, DiskProbe]:
        """Take the helper's answers, and return the state of each disk."""
        try:
            while self._socket:
                self._record(self._socket.recv(256))
        except BlockingIOError:
            pass
        except OSError:
            self.close()
        return {device: DiskProbe(x.thread, x.error, x.succeeded, x.failed) for device, x in self._disks.items()}

    def probe(self, paths: Mapping[str, str], now: float, interval: float) -> None:
        """Start the reads that are due: after `interval`, or at once after an error. `paths` has all disks."""
        self._disks = {device: self._disks.get(device) or _Disk() for device in paths}
        if not paths or any(not disk.thread and now > disk.started + HELPER_SECONDS for disk in self._reading.values()):
            self.close()
        idle = sorted((disk.started, device) for device, disk in self._disks.items() if not disk.serial)
        due = [device for started, device in idle if self._disks[device].error or now >= started + interval]
        with suppress(OSError):  # no descriptor to spare, or the helper has ended: try again next time
            for device in due[:MAX_NEW_READS]:
                disk, serial = self._disks[device], next(self._serials)
                (self._socket or self._start_helper()).send(b"%d %s" % (serial, os.fsencode(paths[device])))
                disk.serial, disk.started, self._reading[serial] = serial, now, disk

    def close(self) -> None:
        """Let the helper process end. A read that hangs is left behind."""
        if self._socket:
            self._socket.close()
        for disk in self._reading.values():
            disk.serial = disk.thread = 0
        self._socket, self._reading = None, {}

    def _record(self, answer: bytes) -> None:
        if not answer:  # the helper has ended
            self.close()
            return
        serial, what, number = answer.split()
        if what == b"began":
            self._reading[int(serial)].thread = int(number)
            return
        disk, error = self._reading.pop(int(serial)), int(number)
        disk.serial = disk.thread = 0
        if error == 0:
            disk.error = ""
            disk.succeeded += 1
        elif error in DISK_ERRORS:
            disk.error = os.strerror(error)
            disk.failed += 1

    def _start_helper(self) -> socket.socket:
        self._socket, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._socket.setblocking(False)

        def ended(run: asyncio.Future[None]) -> None:
            if not run.cancelled() and run.exception():  # `collect` then finds the socket closed, as after a crash
                theirs.close()

        in_thread(partial(_run_helper, theirs), "disk probe").add_done_callback(ended)
        return self._socket


def _run_helper(connection: socket.socket) -> None:
    with connection:
        helper = subprocess.Popen(  # noqa: S603 (no shell)
            _COMMAND, stdin=connection.fileno(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
        )
    helper.wait()
