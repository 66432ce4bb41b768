"""The POSIX lock protocol between the ocfs2_controld daemons, on a dedicated CPG group.

A message is

    magic "o2pl" | u8 major | u8 minor | records

in little endian, at most 64 KiB. Each record is a LockRecord (56 B). The records replicate no table, so an unknown verb
is skipped, and a later minor version may add verbs. A different major version is rejected.
"""

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

MAJOR, MINOR = 1, 0
ALL_NODES: Final = 0
LAST_BYTE: Final = 2**63 - 1
"""The end offset of a lock that extends to the end of the file, however the file grows."""

_MAGIC: Final = b"o2pl"
HEAD: Final = _MAGIC + bytes((MAJOR, MINOR))
_RECORD: Final = struct.Struct("<HIIQQQQ??QI")
_MAX_RECORDS: Final = (64 * 1024 - len(HEAD)) // _RECORD.size

# For the fast path, to which a LockRecord costs too much. The fields are the same, and are not checked.
RECORD_SIZE: Final = _RECORD.size
pack_record: Final = _RECORD.pack
unpack_record: Final = _RECORD.unpack_from


class BadLockMessage(ValueError):
    """The received bytes are not a message of this protocol. The text says why."""


class Verb(IntEnum):
    """The type of a record."""

    HELLO = 1  # records may have been lost: discard my requests, which I will resend, and resend yours
    ASK = 2  # requests the right to lock this range; `value` is the request's position in the queue
    GIVE = 3  # grants it: I hold no conflicting lock in this range, and will ask you before taking one
    BUSY = 4  # this lock of mine conflicts; a blocking request gets its GIVE later
    DROP = 5  # cancels a blocking request
    WHICH = 6  # asks which files of this lockspace the receiver uses
    USES = 7  # one such file
    USES_END = 8  # ends the USES records; `value` is their count
    UNUSED = 9  # I hold no lock on this file, and will ask before taking one
    LIST = 10  # asks which locks the receiver holds in this lockspace
    LISTED = 11  # one such lock; `value` is its owner
    LIST_END = 12  # ends the LISTED records; `value` is their count


class LockRecord(NamedTuple):
    """One record. Fields that its verb does not use are zero.

    Attributes:
        to: the destination node, or EVERYBODY.
        serial: identifies a request, and is repeated in its replies.
        number: the filesystem's number for the file.
        start: first byte.
        end: last byte.
        exclusive: a write lock.
        wait: F_SETLKW.
        value: depends on the verb.
        pid: the process that owns the lock.
    """

    verb: int
    to: int = ALL_NODES
    fsid: int = 0
    serial: int = 0
    number: int = 0
    start: int = 0
    end: int = 0
    exclusive: bool = False
    wait: bool = False
    value: int = 0
    pid: int = 0


def encode(words: Sequence[LockRecord]) -> Iterator[bytes]:
    """Pack records into as many messages as needed, in order."""
    for at in range(0, len(words), _MAX_RECORDS):
        yield HEAD + b"".join([_RECORD.pack(*word) for word in words[at : at + _MAX_RECORDS]])


def decode(message: bytes) -> list[LockRecord]:
    """Parse a message into its records.

    Raises:
        BadLockMessage: it is not a valid message.
    """
    if not message.startswith(_MAGIC) or len(message) < len(HEAD):
        raise BadLockMessage("it is not a POSIX lock message")
    if (major := message[len(_MAGIC)]) != MAJOR:
        raise BadLockMessage(f"it has version {major} of the POSIX lock protocol, but this daemon has {MAJOR}")
    if (len(message) - len(HEAD)) % _RECORD.size:
        raise BadLockMessage(f"its {len(message)} bytes end in the middle of a record")
    words = list(map(LockRecord._make, _RECORD.iter_unpack(message[len(HEAD) :])))
    for word in words:
        if word.verb <= Verb.BUSY and not (word.start <= word.end <= LAST_BYTE and word.value <= LAST_BYTE):
            raise BadLockMessage(f"bytes {word.start} to {word.end}, or position {word.value}, are out of range")
    return words
