"""The records that a drill writes to the volume, and their check.

There are two kinds. New files test the replay of the journal. They are written only before the node falls silent:
once the others have stopped the volume, a create waits for a lock while it holds the journal's transaction, and every
fsync would wait behind it. A block of an existing file needs no new lock. So with those the node really writes until
the fence stops it.

Where the filesystem's kernel module works, each block is followed by two kinds that can be lost without it. The first
is a forced write. The second is a first direct write into a cluster on OCFS2, and a write through a mapping into a hole
on GFS2. It comes last, because a later commit would hide its loss. Neither would do on the other filesystem, where it
can need a new lock.
"""

import hashlib
import mmap
import os
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from libo2cb.ctl.validation.journal import RECORDS, Drill, Entry, Journal, Kind, Writer
from libo2cb.files import sync

RECORD_BYTES: Final = 4096
FILES: Final = 20
PAUSE_SECONDS: Final = 0.2
_SPARE_SECONDS: Final = 60.0
_FILES: Final = {Kind.BLOCK: "blocks", Kind.FORCED: "forced", Kind.DIRECT: "direct", Kind.MAPPED: "mapped"}
"""The files that hold many records. A record's number is its place there."""
_WITH_MODULE: Final = {"ocfs2": (Kind.FORCED, Kind.DIRECT), "gfs2": (Kind.FORCED, Kind.MAPPED)}


def _content(drill: Drill, kind: Kind, record: int) -> bytes:
    return hashlib.shake_128(f"{drill.token} {kind} {record}".encode()).digest(RECORD_BYTES)


def _capacity(drill: Drill) -> int:
    return int((drill.seconds + _SPARE_SECONDS) / PAUSE_SECONDS)


def _kinds(fstype: str, *, with_module: bool) -> tuple[Kind, ...]:
    return (Kind.BLOCK, *_WITH_MODULE[fstype]) if with_module else (Kind.BLOCK,)


def _direct_stride(drill: Drill) -> int:
    """Each direct record gets a cluster of its own, as far as half of the free space allows."""
    volume = os.statvfs(drill.scratch)
    share = volume.f_bavail * volume.f_frsize // 2 // _capacity(drill)
    return max(min(volume.f_bsize, share) // RECORD_BYTES, 1) * RECORD_BYTES


def prepare(drill: Drill, fstype: str = "ocfs2", *, with_module: bool = False) -> None:
    """Make the scratch directory, and the files that hold many records. Raises OSError."""
    drill.scratch.mkdir(mode=0o700)
    for kind in _kinds(fstype, with_module=with_module):
        with (drill.scratch / _FILES[kind]).open("xb") as file:
            if kind is Kind.DIRECT:
                os.posix_fallocate(file.fileno(), 0, _direct_stride(drill) * _capacity(drill))
            elif kind is Kind.MAPPED:
                file.truncate(RECORD_BYTES * _capacity(drill))
            else:
                for _ in range(_capacity(drill)):
                    file.write(bytes(RECORD_BYTES))
    sync(*drill.scratch.iterdir(), drill.scratch, drill.scratch.parent)


def _write(descriptor: int, content: bytes, offset: int) -> None:
    if os.pwrite(descriptor, content, offset) != len(content):
        raise OSError("a short write")
    os.fsync(descriptor)


def _write_forced(descriptor: int, content: bytes, offset: int) -> None:
    if os.pwritev(descriptor, [content], offset, os.RWF_DSYNC) != len(content):
        raise OSError("a short write")


def _write_direct(descriptor: int, content: bytes, offset: int) -> None:
    with mmap.mmap(-1, len(content)) as aligned:
        aligned.write(content)
        if os.pwrite(descriptor, aligned, offset) != len(content):
            raise OSError("a short write")
    os.fdatasync(descriptor)


def _write_mapped(descriptor: int, content: bytes, offset: int) -> None:
    """The kernel copies the record from a file in memory.

    If Python stored it, an I/O error would end the program with SIGBUS, and a wait would stop all of its threads.
    """
    with (
        mmap.mmap(descriptor, 0) as mapping,
        memoryview(mapping)[offset : offset + len(content)] as place,
        os.fdopen(os.memfd_create("record"), "r+b", buffering=0) as source,
    ):
        source.write(content)
        if os.preadv(source.fileno(), [place], 0) != len(content):
            raise OSError("a short write")
    os.fdatasync(descriptor)


_WRITERS: Final = {
    Kind.BLOCK: _write,
    Kind.FORCED: _write_forced,
    Kind.DIRECT: _write_direct,
    Kind.MAPPED: _write_mapped,
}


def _appender(drill: Drill, journal: Writer, kind: Kind, files: ExitStack) -> Callable[[int], None]:
    """Open the file of this kind, and return a function that writes its n-th record."""
    descriptor = os.open(drill.scratch / _FILES[kind], os.O_RDWR | (os.O_DIRECT if kind is Kind.DIRECT else 0))
    files.callback(os.close, descriptor)
    stride = os.fstat(descriptor).st_size // _capacity(drill) // RECORD_BYTES

    def add(number: int) -> None:
        begun, record = journal.now(), number * stride
        _WRITERS[kind](descriptor, _content(drill, kind, record), record * RECORD_BYTES)
        journal.note(kind, begun, record)

    return add


def _add_files(drill: Drill, journal: Writer) -> None:
    for record in range(FILES):
        begun = journal.now()
        with (drill.scratch / str(record)).open("xb") as file:
            _write(file.fileno(), _content(drill, Kind.FILE, record), 0)
        sync(drill.scratch)
        journal.note(Kind.FILE, begun, record)


@contextmanager
def writing(drill: Drill, journal: Writer, fstype: str = "ocfs2", *, with_module: bool = False) -> Iterator[None]:
    """Write the drill's files and its first block, and go on writing blocks for as long as the context lasts.

    A writer that hangs is not awaited.

    Raises:
        OSError: those first records cannot be written.
    """
    _add_files(drill, journal)
    stop = threading.Event()
    files = ExitStack()
    appenders = [_appender(drill, journal, kind, files) for kind in _kinds(fstype, with_module=with_module)]

    def add_block(number: int) -> None:
        for add in appenders:
            add(number)

    def keep_writing() -> None:
        with suppress(OSError), files:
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
    """The records that were acknowledged, and that the volume does not have."""
    return [entry for entry in journal.of(*RECORDS) if not _is_whole(journal.drill, entry)]


def _is_whole(drill: Drill, entry: Entry) -> bool:
    name, offset = (_FILES[entry.kind], entry.record * RECORD_BYTES) if entry.kind in _FILES else (str(entry.record), 0)
    try:
        with (drill.scratch / name).open("rb") as file:
            file.seek(offset)
            return file.read(RECORD_BYTES) == _content(drill, entry.kind, entry.record)
    except OSError:
        return False
