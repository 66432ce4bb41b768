"""The 256-byte records that carry messages on both the client socket and the ordering socket.

The format was observed on the clients of ocfs2-tools 1.8.7 and on both upstream daemons. Every message, in either
direction, is exactly 256 bytes. Its text ends at the first NUL and is at most 255 bytes long; bytes after the NUL are
ignored. The text is a keyword and its arguments, separated by exactly one space (0x20); the last argument takes the
rest. Text is UTF-8. Invalid bytes are kept as lone surrogates ("surrogateescape"), as in file names.
"""

import errno
import re
from collections.abc import Callable, Mapping
from typing import Final, TypeVar

M = TypeVar("M")

RECORD: Final = 256
"""Size of a record, in bytes."""

MAX_TEXT: Final = RECORD - 1
"""Maximum length of a text, in bytes: the last byte of a record is always NUL."""

_ELLIPSIS: Final = b"..."
_NUL_SHOWN: Final = "\N{SYMBOL FOR NULL}".encode()
_EXCERPT: Final = 60
_DIGITS: Final = re.compile(r"[0-9]{1,20}")
_CONTINUATION: Final = 0b10
_MAX_SEQUENCE: Final = 4


class TextTooLong(ValueError):
    """The text does not fit a record: it is longer than 255 bytes or contains a NUL."""


class BadMessage(ValueError):
    """A message cannot be parsed or encoded.

    Attributes:
        code: the positive errno for the STATUS reply.
    """

    def __init__(self, sentence: str, code: int = errno.EINVAL) -> None:
        super().__init__(sentence)
        self.code = code


def to_text(raw: bytes) -> str:
    """Decode any bytes to a string that `to_bytes` turns back into the same bytes."""
    return raw.decode("utf-8", "surrogateescape")


def to_bytes(text: str) -> bytes:
    """Encode a string.

    A string from `to_text` or `os.fsdecode` round-trips. If consecutive lone surrogates spell valid UTF-8, the bytes
    are preserved, but they decode to the character that they spell.

    Raises:
        BadMessage: the string contains a lone surrogate that does not represent a byte.
    """
    try:
        return text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError as error:
        raise BadMessage(f"{text[:_EXCERPT]!a} cannot be sent: it contains an unpaired surrogate") from error


def shown(raw: bytes) -> str:
    """Format untrusted bytes for an error message: quoted, printable, on one line, truncated to 60 characters."""
    text = raw.decode("utf-8", "backslashreplace")
    tail = _ELLIPSIS.decode() if len(text) > _EXCERPT else ""
    return '"' + "".join(c if c.isprintable() else ascii(c)[1:-1] for c in text[:_EXCERPT]) + tail + '"'


def cut(raw: bytes, limit: int) -> bytes:
    """Return the longest prefix of at most `limit` bytes (4 or more) that does not split a UTF-8 character.

    The result is empty only if `raw` is. If no character straddles the limit, as with invalid UTF-8, it is `limit`
    bytes long.
    """
    if len(raw) <= limit:
        return raw
    for end in range(limit, limit - _MAX_SEQUENCE, -1):
        if raw[end] >> 6 != _CONTINUATION:
            return raw[:end]
    return raw[:limit]


def sendable(text: str) -> bytes:
    """Encode human-readable text of any length. Never fails.

    Characters that a record cannot carry are made visible: NUL becomes its symbol, and a lone surrogate an escape.
    """
    try:
        raw = to_bytes(text)
    except BadMessage:
        raw = text.encode("utf-8", "backslashreplace")
    return raw.replace(b"\0", _NUL_SHOWN)


def human(text: str, limit: int = MAX_TEXT) -> bytes:
    """Encode as `sendable` does, truncated to `limit` bytes (7 or more). Truncated text ends in "..."."""
    raw = sendable(text)
    return raw if len(raw) <= limit else cut(raw, limit - len(_ELLIPSIS)) + _ELLIPSIS


def encode(text: bytes) -> bytes:
    """Pad a text to a record.

    Raises:
        TextTooLong: it is longer than 255 bytes or contains a NUL. Upstream's clients then send nothing and report an
            I/O error. Nothing is truncated here, because that would change an argument.
    """
    if len(text) > MAX_TEXT:
        raise TextTooLong(f"{shown(text)} cannot be sent: {len(text)} bytes, but a record holds at most {MAX_TEXT}")
    if b"\0" in text:
        raise TextTooLong(f"{shown(text)} cannot be sent: it contains a NUL byte, which would truncate it")
    return text.ljust(RECORD, b"\0")


def encode_sentence(head: str, sentence: str) -> bytes:
    """Encode "head sentence" as a record, truncating the human-readable sentence to fit.

    Raises:
        TextTooLong: there is no room for a sentence after `head`.
        BadMessage: `head` cannot be encoded; see `to_bytes`.
    """
    start = to_bytes(head) + b" "
    room = MAX_TEXT - len(start)
    return encode(start + human(sentence, max(room, len(_ELLIPSIS) + _MAX_SEQUENCE)))


class Decoder:
    """Splits a byte stream, received in chunks of any size, into the texts of its records.

    It always buffers less than one record between calls.
    """

    def __init__(self) -> None:
        self._half = b""

    @property
    def pending(self) -> int:
        """Bytes buffered of an incomplete record, 0 to 255. Nonzero at end of stream means a truncated record."""
        return len(self._half)

    def feed(self, data: bytes) -> list[bytes]:
        """Consume received bytes, and return the texts of the records that they complete, in order."""
        stream = self._half + data
        whole = len(stream) - len(stream) % RECORD
        self._half = stream[whole:]
        return [stream[at : at + MAX_TEXT].partition(b"\0")[0] for at in range(0, whole, RECORD)]


def command(text: bytes) -> bytes:
    """Return the keyword: everything before the first space. Empty if the text starts with a space."""
    return text.partition(b" ")[0]


def read(text: bytes, forms: Mapping[bytes, tuple[int, Callable[..., M]]]) -> M | None:
    """Parse a text into a message. Return None if its keyword is not in `forms`.

    Args:
        text: the text of a record.
        forms: for each keyword, the number of arguments and the function that builds the message from them.

    Raises:
        BadMessage: the arguments are not valid for that message.
    """
    form = forms.get(command(text))
    if form is None:
        return None
    arity, build = form
    return build(*map(to_text, words(text, arity)[1]))


def words(text: bytes, arity: int) -> tuple[bytes, list[bytes]]:
    """Split a text into its keyword and exactly `arity` arguments.

    Every space is a separator: two in a row give an empty argument, and a trailing one gives an empty last argument.
    The last argument takes the rest, including inner and trailing spaces. If `arity` is 0, no space may follow.

    Raises:
        BadMessage: there are too few arguments, or there are some where none are allowed.
    """
    word, *arguments = text.split(b" ", arity) if arity else [text]
    if not arity and b" " in text:
        raise BadMessage(f"{shown(command(text))} takes no arguments and no trailing space, but got {shown(text)}")
    if len(arguments) < arity:
        raise BadMessage(f"{shown(word)} takes {arity} arguments, but got {len(arguments)}: {shown(text)}")
    return word, arguments


def join_words(word: str, *arguments: str) -> bytes:
    """Join a keyword and its arguments into a text: the inverse of `words`.

    Raises:
        BadMessage: an argument other than the last contains a space, which would shift the following ones.
    """
    for argument in arguments[:-1]:
        if " " in argument:
            raise BadMessage(
                f"{word} cannot carry {shown(to_bytes(argument))}: only its last argument may contain a space"
            )
    return to_bytes(" ".join((word, *arguments)))


def number(digits: str, what: str, top: int) -> int:
    """Parse a decimal number from 0 to `top`, without sign or spaces.

    Raises:
        BadMessage: it is not such a number. The error message calls it `what`.
    """
    if not _DIGITS.fullmatch(digits) or int(digits) > top:
        raise BadMessage(f"{what} must be a number from 0 to {top}, not {shown(to_bytes(digits))}")
    return int(digits)
