"""The book's journal: a file of the run directory, mapped into memory. It survives kill -9 at any instruction.

    head     magic "o2pj" | u32 version | boot id, 72 bytes
    entries  record, 64 bytes | u64 serial | u8 Noted | 7 unused bytes

in this machine's byte order. The device is read straight into the next entry, so no request is ever in the daemon's
memory alone. The journal ends at the first entry that is empty or torn. A full one is replaced by a summary.
"""

import mmap
import os
import struct
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from ocfs2_controld.plugins.plocks.records import OPERATION_AT, RECORD
from ocfs2_controld.plugins.plocks.table import BookEntry, Noted

VERSION: Final = 1
ROOM: Final = 8192
"""Entries that a new journal has room for, beyond three times its summary."""

_MAGIC: Final = b"o2pj"
_HEAD: Final = struct.Struct("=4sI72s")
_ENTRY: Final = struct.Struct("=64sQB7x")
_SIZE, _RECORD, _NOTED_AT = _ENTRY.size, RECORD.size, 72
_TORN, _DONE = 255, Noted.DONE.value


class LockJournal:
    """One daemon's hold on the journal. It has no room before the first `rewrite`.

    Args:
        path: the file.
        boot: this node's boot id. Locks end with their kernel, so the journal of another boot is void.

    Attributes:
        room: entries that still fit.
    """

    def __init__(self, path: Path, boot: str) -> None:
        self.path = path
        self.room = 0
        self._head = _HEAD.pack(_MAGIC, VERSION, boot.encode())
        self._view = memoryview(b"")
        self._at = 0

    def found(self) -> Iterator[BookEntry]:
        """What a predecessor has left.

        Raises:
            OSError: it cannot be read.
            ValueError: it cannot be understood; says why.
        """
        try:
            data = self.path.read_bytes()
        except FileNotFoundError:
            return
        if not data.startswith(_MAGIC) or len(data) < _HEAD.size:
            raise ValueError("it is no journal of POSIX locks")
        _, version, boot = _HEAD.unpack_from(data)
        if not self._head.endswith(boot):
            return
        if version != VERSION:
            raise ValueError(f"it has version {version}, and this release reads version {VERSION}")
        if len(data) % _SIZE:
            raise ValueError("it ends within an entry")
        for raw, serial, noted in _ENTRY.iter_unpack(data[_HEAD.size :]):
            if noted == _TORN or not (noted or raw[OPERATION_AT]):
                return
            yield noted, serial, raw

    def rewrite(self, summary: Sequence[BookEntry]) -> None:
        """Begin anew with a summary.

        Raises:
            OSError: the old journal stays, as it was.
        """
        data = self._head + b"".join([_ENTRY.pack(raw, serial, noted) for noted, serial, raw in summary])
        room = ROOM + 2 * len(summary)
        new = self.path.with_suffix(".new")
        fd = os.open(new, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW | os.O_CLOEXEC, 0o600)
        try:
            os.posix_fallocate(fd, 0, len(data) + room * _SIZE)  # else a full /run is a SIGBUS, later
            view = memoryview(mmap.mmap(fd, 0))
            view[: len(data)] = data
            new.replace(self.path)
        except OSError:
            new.unlink(missing_ok=True)
            raise
        finally:
            os.close(fd)
        self._view, self._at, self.room = view, len(data), room

    def read(self, read_into: Callable[[memoryview], int | None]) -> bytes | None:
        """Have a request read into the next entry; None when there is none."""
        at = self._at
        record = self._view[at : at + _RECORD]
        # For a process that is being killed the kernel may give up a page fault, and with it the request.
        record[0] = record[-1] = 0
        if not read_into(record):
            return None
        self._at = at + _SIZE
        self.room -= 1
        return record.tobytes()

    def done(self) -> None:
        """The request that was just read is granted."""
        self._view[self._at - _SIZE + _NOTED_AT] = _DONE

    def note(self, entries: Sequence[BookEntry]) -> None:
        """Add entries, all or none: the first is torn until the last one stands."""
        view, at = self._view, self._at
        data = bytearray().join([_ENTRY.pack(raw, serial, noted) for noted, serial, raw in entries])
        data[_NOTED_AT] = view[at + _NOTED_AT] = _TORN
        view[at : at + len(data)] = data
        view[at + _NOTED_AT] = entries[0][0]
        self._at += len(data)
        self.room -= len(entries)

    def close(self) -> None:
        """Let go of the file; it stays."""
        self._view, self.room = memoryview(b""), 0
