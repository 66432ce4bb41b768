"""The records that a drill writes to the volume, and their check.

There are two kinds. New files test the replay of the journal. They are written only before the node falls silent:
once the others have stopped the volume, a create waits for a lock while it holds the journal's transaction, and every
fsync would wait behind it. A block of an existing file needs no new lock. So with those the node really writes until
the fence stops it.
"""

import hashlib
import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final

from libo2cb.ctl.validation.journal import Drill, Entry, Journal, Kind, Writer
from libo2cb.files import sync

RECORD_BYTES: Final = 4096
FILES: Final = 20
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


def _write(descriptor: int, content: bytes, offset: int) -> None:
    if os.pwrite(descriptor, content, offset) != len(content):
        raise OSError("a short write")
    os.fsync(descriptor)


def _add_files(drill: Drill, journal: Writer) -> None:
    for record in range(FILES):
        begun = journal.now()
        with (drill.scratch / str(record)).open("xb") as file:
            _write(file.fileno(), _content(drill, Kind.FILE, record), 0)
        sync(drill.scratch)
        journal.note(Kind.FILE, begun, record)


@contextmanager
def writing(drill: Drill, journal: Writer) -> Iterator[None]:
    """Write the drill's files and its first block, and go on writing blocks for as long as the context lasts.

    A writer that hangs is not awaited.

    Raises:
        OSError: those first records cannot be written.
    """
    _add_files(drill, journal)
    stop = threading.Event()
    blocks = (drill.scratch / _BLOCKS).open("r+b")

    def add_block(record: int) -> None:
        begun = journal.now()
        _write(blocks.fileno(), _content(drill, Kind.BLOCK, record), record * RECORD_BYTES)
        journal.note(Kind.BLOCK, begun, record)

    def keep_writing() -> None:
        with suppress(OSError), blocks:
            for record in range(1, _capacity(drill)):
                if stop.wait(PAUSE_SECONDS):
                    return
                try:
                    add_block(record)
                except OSError:
                    journal.note(Kind.ERROR, record=record)

    def keep_alive() -> None:
        with suppress(OSError):
            while not stop.wait(PAUSE_SECONDS):
                journal.note(Kind.ALIVE)

    try:
        add_block(0)
        for work in (keep_writing, keep_alive):
            threading.Thread(target=work, daemon=True).start()
        yield
    finally:
        stop.set()


def lost(journal: Journal) -> list[Entry]:
    """The records whose fsync had returned, and that the volume does not have."""
    return [entry for entry in journal.of(Kind.BLOCK, Kind.FILE) if not _is_whole(journal.drill, entry)]


def _is_whole(drill: Drill, entry: Entry) -> bool:
    name, offset = (_BLOCKS, entry.record * RECORD_BYTES) if entry.kind is Kind.BLOCK else (str(entry.record), 0)
    try:
        with (drill.scratch / name).open("rb") as file:
            file.seek(offset)
            return file.read(RECORD_BYTES) == _content(drill, entry.kind, entry.record)
    except OSError:
        return False
