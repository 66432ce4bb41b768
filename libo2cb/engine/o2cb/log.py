"""The log, which gives all nodes one order of records: record N is the symbolic link N in a shared directory.

symlink(2) creates name and content at once, or fails with EEXIST. The filesystem's cluster lock picks the winner, and
no process holds that lock between two calls, so a process that hangs blocks nobody. A link's target is

    VERSION CHECKSUM ID PREVIOUS_ID BODY

A long body is stored in the file N.ID instead, and the link has "@" in its place.
"""

import zlib
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, Protocol

from libo2cb.engine.o2cb.record import Record, decode, encode
from libo2cb.engine.o2cb.requirements import Unusable
from libo2cb.engine.o2cb.roster import Roster

VERSION: Final = 1
KEPT_RECORDS: Final = 512
TRIM_INTERVAL: Final = 16
MAX_INLINE_BYTES: Final = 3500
"""The longest body that is stored in the link itself. With its header, a link's target must fit into 4 KiB."""
_IN_FILE: Final = "@"


class Directory(Protocol):
    """The operations that the log needs on its directory. Every call may block, or raise OSError."""

    path: str

    def create(self, links: Mapping[str, str]) -> None:
        """Create the directory with these links in one step, unless it exists and has entries."""

    def names(self) -> list[str]:
        """List the entries; none if the directory does not exist."""

    def read_link(self, name: str) -> str | None:
        """Return a link's target; None if there is no such entry, and empty if it is not a link."""

    def link(self, name: str, target: str) -> bool:
        """Create a link; False if the name exists."""

    def read_file(self, name: str) -> str | None:
        """Return a file's content; None if there is no such file."""

    def write_file(self, name: str, text: str) -> None:
        """Create a file, and sync it."""

    def remove(self, name: str) -> None:
        """Remove an entry if it exists."""

    def sync(self) -> None:
        """Make all changes durable."""

    def close(self) -> None:
        """Release the volume."""


class _Link(NamedTuple):
    checksum: str
    id: str
    previous: str
    body: str


def _checksum(number: int, record_id: str, previous: str, body: str) -> str:
    return f"{zlib.crc32(f'{number} {record_id} {previous} {body}'.encode(errors='replace')):08x}"


def _target(number: int, record_id: str, previous: str, body: str) -> str:
    inline = body if len(body) <= MAX_INLINE_BYTES else _IN_FILE
    return f"{VERSION} {_checksum(number, record_id, previous, body)} {record_id} {previous} {inline}"


def _number(name: str) -> int | None:
    """Return the number of the record that a directory entry belongs to; None for a foreign file."""
    digits = name.partition(".")[0]
    return int(digits) if digits.isascii() and digits.isdigit() else None


class Log:
    """Reads and appends records, and creates the log if necessary. The first `read` returns the newest record.

    Args:
        directory: where the log is.
        new_id: returns a random word.

    Attributes:
        position: the number of the last record read.
    """

    def __init__(self, directory: Directory, new_id: Callable[[], str]) -> None:
        self._directory = directory
        self._new_id = new_id
        if not directory.names():
            first, body = new_id(), encode(Record(Roster(log_id=new_id())))
            directory.create({"0": _target(0, first, "-", body), "1": _target(1, new_id(), first, body)})
        numbers = [number for name in directory.names() if str(number := _number(name)) == name and number]
        if not numbers:
            raise self._damaged("its first record", "the directory has other files, but no records")
        self.position = max(numbers) - 1
        self._last_id: str | None = None

    def read(self) -> Record | None:
        """Return the next record, or None if there is none yet.

        Rule 2: A has read record 6 and sleeps. B and C write many more, and trim 6 and 7. A wakes and creates another
        record 7, which nobody must believe. Trimming goes upwards, so record 6 is gone by then.

        Raises:
            Unusable: the record is damaged, or this reader's position has been trimmed.
        """
        number = self.position + 1
        link = self._link(number)
        body = link and (self._directory.read_file(f"{number}.{link.id}") if link.body == _IN_FILE else link.body)
        before = self._link(self.position)
        if before is None or self._last_id not in (None, before.id):
            raise Unusable(
                f"record {self.position} in {self._directory.path} is gone: this process has fallen too far behind, or"
                " the record was deleted"
            )
        if link is None:
            return None
        if body is None or link.checksum != _checksum(number, link.id, link.previous, body):
            raise self._damaged(f"record {number}", "its checksum is wrong")
        if link.previous != before.id:
            raise self._damaged(f"record {number}", "it does not follow its predecessor")
        try:
            record = decode(body)
        except ValueError as error:
            raise self._damaged(f"record {number}", str(error)) from error
        self.position, self._last_id = number, link.id
        return record

    def append(self, record: Record) -> bool:
        """Write a record behind the last one read; False if another writer was first. It counts once it is read."""
        number, record_id, body = self.position + 1, self._new_id(), encode(record)
        if number % TRIM_INTERVAL == 0:
            self._trim(number - KEPT_RECORDS)
        file = f"{number}.{record_id}" if len(body) > MAX_INLINE_BYTES else ""
        if file:
            self._directory.write_file(file, body)
        if not self._directory.link(str(number), _target(number, record_id, self._last_id or "-", body)):
            if file:
                self._directory.remove(file)
            return False
        # Rule 1: A joins a lockspace, reads its own message, mounts and loses power. B must still find that message.
        self._directory.sync()
        return True

    def _trim(self, below: int) -> None:
        entries = ((_number(name), name) for name in self._directory.names())
        for _, name in sorted(entry for entry in entries if entry[0] is not None and entry[0] < below):
            self._directory.remove(name)

    def _link(self, number: int) -> _Link | None:
        target = self._directory.read_link(str(number))
        if target is None:
            return None
        version, *fields = target.split(" ", len(_Link._fields))
        if version.isascii() and version.isdigit() and int(version) > VERSION:
            raise Unusable(
                f"record {number} in {self._directory.path} has format {version[:9]}, and this release reads only"
                f" format {VERSION}: update this node"
            )
        if version != str(VERSION) or len(fields) != len(_Link._fields) or not fields[1].isalnum():
            raise self._damaged(f"record {number}", "it has no valid header")
        return _Link(*fields)

    def _damaged(self, what: str, why: str) -> Unusable:
        return Unusable(
            f"{what} in {self._directory.path} is damaged ({why}): rename that directory on one node, then run"
            " `ocfs2_ctl replace` on all nodes at about the same time; mounts are kept"
        )
