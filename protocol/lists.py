"""List replies of the client protocol: ITEMCOUNT n, n ITEMs and STATUS 0. Reports and log dumps are sent as lists."""

from collections.abc import Iterable
from errno import EBADMSG
from typing import ClassVar, Final, Protocol

from protocol import framing
from protocol.client import Item, ItemCount, Status, encode, status
from protocol.framing import MAX_TEXT, to_text

MAX_ITEM: Final = MAX_TEXT - len("ITEM ")
"""Maximum length of an item, in bytes."""

_LIST_ENDS: Final = status(0, "OK")


def items(texts: Iterable[str]) -> list[bytes]:
    """Encode the reply to a list request: ITEMCOUNT, one ITEM per string, and STATUS 0 OK.

    Raises:
        BadMessage: a string is empty, which readers reject.
        TextTooLong: a string is longer than 250 bytes or contains a NUL.
    """
    records = [encode(Item(text)) for text in texts]
    return [framing.encode(b"ITEMCOUNT %d" % len(records)), *records, _LIST_ENDS]


def document(text: str) -> list[bytes]:
    """Encode the reply to DUMP or REPORT: split the text into pieces and send them as `items` does.

    No piece is empty or ends inside a UTF-8 character. This never fails: characters that a record cannot carry (JSON
    escapes them anyway) are replaced as in `framing.sendable`.
    """
    raw = framing.sendable(text)
    pieces = []
    at = 0
    while at < len(raw):
        # The byte after the limit shows whether a character straddles it.
        piece = framing.cut(raw[at : at + MAX_ITEM + 1], MAX_ITEM)
        pieces.append(to_text(piece))
        at += len(piece)
    return items(pieces)


class ListError(Exception):
    """A list reply failed or is incomplete.

    Attributes:
        code: the daemon's error code, or EBADMSG if its messages were out of order.
    """

    def __init__(self, sentence: str, code: int = EBADMSG) -> None:
        super().__init__(sentence)
        self.code = code


class HasKeyword(Protocol):
    """Any message with a keyword, of this protocol or another."""

    word: ClassVar[str]


class ListReader:
    """Reads the reply to a list request, with the same checks and error messages as upstream's library."""

    def __init__(self) -> None:
        self._expected: int | None = None
        self._items: list[str] = []
        self._done = False

    def feed(self, message: HasKeyword) -> tuple[str, ...] | None:
        """Consume the next message. Return all items once the list is complete, and None until then.

        Raises:
            ListError: the daemon reported an error, or the message is out of order. The reader is then unusable.
        """
        match message:
            case Status(code=code, text=text) if code:
                raise ListError(f"Error {code} from daemon: {text}", code)
            case Status():
                if self._done or self._expected != len(self._items):
                    raise ListError("Unexpected STATUS 0 from daemon")
                self._done = True
                return tuple(self._items)
            case ItemCount(count=count):
                if self._expected is not None:
                    raise ListError("Unexpected itemcount")
                self._expected = count
            case Item(text=text):
                if len(self._items) >= (self._expected or 0):
                    raise ListError("Too many items!")
                if not text:
                    raise ListError("Empty item message")
                self._items.append(text)
            case _:
                raise ListError(f"Unexpected message {message.word} from daemon")
        return None
