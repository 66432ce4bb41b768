"""The records that a drill writes to the volume, and their check.

There are two kinds. A new file needs the journal, whose replay is thereby tested, but also new locks, which are not
granted once the others have stopped the volume. A block of an existing file needs none. So with those the node really
writes until the fence stops it.
"""

import hashlib
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from libo2cb.ctl.validation.journal import Drill, Entry, Journal, Kind, Writer
from libo2cb.files import sync

RECORD_BYTES: Final = 4096
PAUSE_SECONDS: Final = 0.2
_SPARE_SECONDS: Final = 60.0
_BLOCKS: Final = "blocks"


def _content(drill: Drill, kind: Kind, record: int) -> bytes:
    return hashlib.shake_128(f"{drill.token} {kind} {record}".encode()).digest(RECORD_BYTES)


def _capacity(drill: Drill) -> int:
    return int((drill.seconds + _SPARE_SECONDS) / PAUSE_SECONDS)


def prepare(drill: Drill) -> None:
    """Make the scratch directory, and allocate all blocks. Raises OSError."""
    drill.scratch.mkdir(mode=0o700)
    with (drill.scratch / _BLOCKS).open("xb") as file:
        for _ in range(_capacity(drill)):
            file.write(bytes(RECORD_BYTES))
    sync(drill.scratch / _BLOCKS, drill.scratch, drill.scratch.parent)


def _write(path: Path, flags: int, content: bytes, offset: int) -> None:
    descriptor = os.open(path, os.O_WRONLY | flags, 0o600)
    try:
        if os.pwrite(descriptor, content, offset) != len(content):
            raise OSError("a short write")
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _write_block(drill: Drill, record: int) -> None:
    _write(drill.scratch / _BLOCKS, 0, _content(drill, Kind.BLOCK, record), record * RECORD_BYTES)


def _write_file(drill: Drill, record: int) -> None:
    _write(drill.scratch / str(record), os.O_CREAT | os.O_EXCL, _content(drill, Kind.FILE, record), 0)
    sync(drill.scratch)


@contextmanager
def writing(drill: Drill, journal: Writer) -> Iterator[None]:
    """Write a first record of each kind, and then more within the block. The writers may hang, and are not awaited.

    Raises:
        OSError: the first records cannot be written.
    """
    stop = threading.Event()

    def add(kind: Kind, write: Callable[[Drill, int], None], record: int) -> None:
        begun = journal.now()
        write(drill, record)
        journal.note(kind, begun, record)

    def keep_writing(kind: Kind, write: Callable[[Drill, int], None]) -> None:
        for record in range(1, _capacity(drill)):
            if stop.wait(PAUSE_SECONDS):
                return
            try:
                add(kind, write, record)
            except OSError:
                with suppress(OSError):
                    journal.note(Kind.ERROR, record=record)

    def keep_alive() -> None:
        with suppress(OSError):
            while not stop.wait(PAUSE_SECONDS):
                journal.note(Kind.ALIVE)

    try:
        for kind, write in ((Kind.BLOCK, _write_block), (Kind.FILE, _write_file)):
            add(kind, write, 0)
            threading.Thread(target=keep_writing, args=(kind, write), name=kind, daemon=True).start()
        threading.Thread(target=keep_alive, name="alive", daemon=True).start()
        yield
    finally:
        stop.set()


def lost(journal: Journal) -> list[Entry]:
    """The acknowledged records that the volume does not have."""
    return [entry for entry in journal.of(Kind.BLOCK, Kind.FILE) if not _is_whole(journal.drill, entry)]


def _is_whole(drill: Drill, entry: Entry) -> bool:
    name, offset = (_BLOCKS, entry.record * RECORD_BYTES) if entry.kind is Kind.BLOCK else (str(entry.record), 0)
    try:
        with (drill.scratch / name).open("rb") as file:
            file.seek(offset)
            return file.read(RECORD_BYTES) == _content(drill, entry.kind, entry.record)
    except OSError:
        return False
