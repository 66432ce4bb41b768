"""What the ocfs2_controlds say to each other about POSIX locks, on a channel of its own.

A message is

    magic "o2pl" | u8 major | u8 minor | words

little endian, 64 KiB at most. Each word has the 56 bytes of a LockWord. No table is replicated by these words, so one
of an unknown kind is passed over: a later minor version may add kinds. Another major version is refused.
"""

import struct
from collections.abc import Iterator, Sequence
from enum import IntEnum
from typing import Final, NamedTuple

MAJOR, MINOR = 1, 0
EVERYBODY: Final = 0
LAST_BYTE: Final = 2**63 - 1
"""The end of a lock that goes to the end of its file, however that grows."""

_MAGIC: Final = b"o2pl"
_HEAD: Final = _MAGIC + bytes((MAJOR, MINOR))
_WORD: Final = struct.Struct("<HIIQQQQ??QI")
_MOST: Final = (64 * 1024 - len(_HEAD)) // _WORD.size


class BadLockMessage(ValueError):
    """Bytes on the channel that are no message of this protocol. Says what is wrong with them."""


class Verb(IntEnum):
    """The kind of a word."""

    HELLO = 1  # words may have been lost: my asks are void and follow anew; repeat yours
    ASK = 2  # let me lock this range; `value` is the request's place in line
    GIVE = 3  # no lock of mine conflicts with such locks in this range, and I ask you before I take one that does
    BUSY = 4  # this lock of mine conflicts; an ask that waits gets its GIVE later
    DROP = 5  # that ask waits no more
    WHICH = 6  # which files of this lockspace do you use?
    USES = 7  # this one
    USES_END = 8  # those were all: `value` of them
    UNUSED = 9  # I have no lock on this file, and ask before I take one
    LIST = 10  # which locks do you have in this lockspace?
    LISTED = 11  # this one; `value` is its owner
    LIST_END = 12  # those were all: `value` of them


class LockWord(NamedTuple):
    """One word. What its verb does not need is zero.

    Attributes:
        verb: a Verb.
        to: the node that it is for, or EVERYBODY.
        fsid: the lockspace's id.
        serial: names a question, and comes back in its answers.
        number: the file, as its filesystem numbers it.
        start: first byte.
        end: last byte.
        exclusive: for writing.
        wait: F_SETLKW.
        value: see the verb.
        pid: of a lock's process.
    """

    verb: int
    to: int = EVERYBODY
    fsid: int = 0
    serial: int = 0
    number: int = 0
    start: int = 0
    end: int = 0
    exclusive: bool = False
    wait: bool = False
    value: int = 0
    pid: int = 0


def encode(words: Sequence[LockWord]) -> Iterator[bytes]:
    """The messages that carry these words, in order."""
    for at in range(0, len(words), _MOST):
        yield _HEAD + b"".join([_WORD.pack(*word) for word in words[at : at + _MOST]])


def decode(message: bytes) -> list[LockWord]:
    """The words of a message.

    Raises:
        BadLockMessage: it is none.
    """
    if not message.startswith(_MAGIC) or len(message) < len(_HEAD):
        raise BadLockMessage("it is no message about POSIX locks")
    if (major := message[len(_MAGIC)]) != MAJOR:
        raise BadLockMessage(f"it has version {major} of the protocol for POSIX locks, and this daemon has {MAJOR}")
    if (len(message) - len(_HEAD)) % _WORD.size:
        raise BadLockMessage(f"its {len(message)} bytes end within a word")
    words = list(map(LockWord._make, _WORD.iter_unpack(message[len(_HEAD) :])))
    for word in words:
        if word.verb <= Verb.BUSY and not (word.start <= word.end <= LAST_BYTE and word.value <= LAST_BYTE):
            raise BadLockMessage(f"bytes {word.start} to {word.end}, or place {word.value}, are out of range")
    return words
