"""What the two daemons say to each other, so that no node changes under a link to it.

ocfs2_controld asks with LOCK and CANCEL; o2cb_controld answers with the others. The lock itself is a descriptor that
travels beside LOCKED (SCM_RIGHTS): a LOCKED that came without one is no grant. UNLOCKED (to o2cb_controld) and WAITING
(to ocfs2_controld) are hints; to lose one costs time, never order.

    LOCK request number address port name      LOCKED request             QUEUED request reason
    REFUSED request errno reason               CANCEL request             UNLOCKED number          WAITING number reason

With the driver "dlm" a node's entry in the kernel is one life's. Only a daemon with that driver says these:

    LOCKIN request sequence representative number address port name       LOCK, with the ring in which it is asked
    FORGET number boot lockspace               FORGOTTEN number boot lockspace

Same record and splitter as the client socket. Names come last because the kernel allows blanks in them. The socket
also understands REPORT, DUMP and REPLACE, and their answers STATUS, ITEMCOUNT and ITEM.
"""

from collections.abc import Callable, Mapping
from typing import ClassVar, Final, TypeAlias

from protocol import client, framing
from protocol.client import Dump, Item, ItemCount, Replace, Report, Status
from protocol.framing import BadMessage, command, number, read, shown, spell, to_bytes
from protocol.frozen import frozen
from protocol.identity import Life, NodeIdentity, Ring

MAX_NAME: Final = 64
"""Bytes of the longest node name, and of the longest name of a lockspace."""

MAX_REQUEST: Final = 2**63 - 1
"""The greatest request id; ids are never used again on a connection, so that an old answer fits no new request."""

_INT_MAX: Final = 2**31 - 1
_SEQUENCE_MAX: Final = 2**64 - 1
_PORT_MAX: Final = 2**16 - 1


@frozen
class Lock:
    """Grant the lock of this node, once it stands with exactly this number, address and port.

    Attributes:
        request: the asker's id for this request, 0 to MAX_REQUEST; every answer names it.
        identity: may be one that can never be granted, such as number 0: that is answered REFUSED.
    """

    word: ClassVar[str] = "LOCK"
    request: int
    identity: NodeIdentity


@frozen
class LockIn:
    """As Lock, to be answered from a membership that is as new as the asker's.

    B died and is back at the same address. ocfs2_controld of A has heard both, o2cb_controld neither: to it the entry
    of B's old life looks right.

    Attributes:
        request: as Lock's.
        identity: as Lock's.
        ring: the asker's, when it asks.
    """

    word: ClassVar[str] = "LOCKIN"
    request: int
    identity: NodeIdentity
    ring: Ring


@frozen
class Forget:
    """Remove the entry of a node that this life of it has left behind, so that the lockspace can start without it.

    The kernel replays the journal of a lost member only if the member's entry is gone, or was made anew, when the
    lockspace starts.

    Attributes:
        life: the lost one; it is fenced.
        lockspace: the one that is to start. The kernel of the asker links the node nowhere in it any more.
    """

    word: ClassVar[str] = "FORGET"
    life: Life
    lockspace: str


@frozen
class Forgotten:
    """Since exactly this FORGET was heard, the entry was removed.

    F and G ask for B's old life. An answer that named neither could let F start, later, for a life that B had then.
    """

    word: ClassVar[str] = "FORGOTTEN"
    life: Life
    lockspace: str


@frozen
class Locked:
    """Granted; a descriptor came along."""

    word: ClassVar[str] = "LOCKED"
    request: int


@frozen
class Queued:
    """Not yet; said again when the reason changes. The reason is cut where it does not fit."""

    word: ClassVar[str] = "QUEUED"
    request: int
    reason: str


@frozen
class Refused:
    """Never; the request is over.

    Attributes:
        errno: positive, for the MOUNT that wanted the lock.
        reason: cut where it does not fit.
    """

    word: ClassVar[str] = "REFUSED"
    request: int
    errno: int
    reason: str


@frozen
class Cancel:
    """The request is taken back. An answer to it may still be on its way, with a descriptor that must be closed."""

    word: ClassVar[str] = "CANCEL"
    request: int


@frozen
class Unlocked:
    """Hint: the lock of this node number was given up; look again now."""

    word: ClassVar[str] = "UNLOCKED"
    number: int


@frozen
class Waiting:
    """Hint: a change of this node number waits for your links. The reason is cut where it does not fit."""

    word: ClassVar[str] = "WAITING"
    number: int
    reason: str


OrderingMessage: TypeAlias = (
    Lock
    | LockIn
    | Locked
    | Queued
    | Refused
    | Cancel
    | Unlocked
    | Waiting
    | Forget
    | Forgotten
    | Report
    | Dump
    | Replace
    | Status
    | ItemCount
    | Item
)


def check_name(name: str) -> str:
    """The name, if the node tree can have a directory of that name.

    Raises:
        BadMessage: it is empty, longer than 64 bytes, "." or "..", or holds a slash, a NUL or a newline.
    """
    return _check_directory(name, "node")


def check_lockspace(name: str) -> str:
    """The name, if the kernel can have a lockspace of that name.

    Raises:
        BadMessage: as check_name.
    """
    return _check_directory(name, "lockspace")


def _check_directory(name: str, what: str) -> str:
    raw = to_bytes(name)
    if not name:
        raise BadMessage(f"a {what} needs a name")
    if len(raw) > MAX_NAME:
        raise BadMessage(f"the {what} name {shown(raw)} has {len(raw)} bytes; {MAX_NAME} is the most")
    if name in (".", ".."):
        raise BadMessage(f'a {what} cannot be named "{name}": each directory has that entry already')
    for letter, called in (("/", "a slash"), ("\0", "a NUL"), ("\n", "a newline")):
        if letter in name:
            raise BadMessage(f"the {what} name {shown(raw)} holds {called}, which no directory of the kernel can have")
    return name


def parse(text: bytes) -> OrderingMessage:
    """The message that a record's text is.

    Numbers that fit an int are let through, also those that no node can have, so that they can be answered REFUSED
    with a reason.

    Raises:
        BadMessage: it is none, or it names a node as no node can be named.
    """
    own = read(text, _FORMS)
    if own is not None:
        return own
    message = client.parse(text)
    if isinstance(message, _SHARED):
        return message
    raise BadMessage(f"Unknown message {shown(command(text))} on the ordering socket")


def encode(message: OrderingMessage) -> bytes:
    """The record of a message, which `parse` reads back as the same message, but for a reason that was cut.

    Raises:
        BadMessage: a number is out of its range, the address holds a blank, or see `check_name`.
        TextTooLong: the address is too long, or see `client.encode`.
    """
    match message:
        case Lock(request, node):
            return framing.encode(spell(message.word, _request(request), *_spelled(node)))
        case LockIn(request, node, ring):
            in_ring = (_sequence(ring.sequence), _number(ring.representative))
            return framing.encode(spell(message.word, _request(request), *in_ring, *_spelled(node)))
        case Forget(life, lockspace) | Forgotten(life, lockspace):
            return framing.encode(spell(message.word, _number(life.node), life.boot, check_lockspace(lockspace)))
        case Locked(request) | Cancel(request):
            return framing.encode(spell(message.word, _request(request)))
        case Queued(request, reason):
            return framing.encode_sentence(f"{message.word} {_request(request)}", reason)
        case Refused(request, errno, reason):
            code = str(_errno(str(errno)))
            return framing.encode_sentence(f"{message.word} {_request(request)} {code}", reason)
        case Unlocked(node_number):
            return framing.encode(spell(message.word, _number(node_number)))
        case Waiting(node_number, reason):
            return framing.encode_sentence(f"{message.word} {_number(node_number)}", reason)
        case _:
            return client.encode(message)


def _spelled(node: NodeIdentity) -> tuple[str, str, str, str]:
    port = _checked(node.port, "a port", _PORT_MAX)
    return _number(node.number), node.address, port, check_name(node.name)


def _checked(value: int, what: str, top: int) -> str:
    return str(number(str(value), what, top))


def _request(value: int) -> str:
    return _checked(value, "a request id", MAX_REQUEST)


def _number(value: int) -> str:
    return _checked(value, "a node number", _INT_MAX)


def _sequence(value: int) -> str:
    return _checked(value, "a ring's sequence", _SEQUENCE_MAX)


def _errno(digits: str) -> int:
    value = number(digits, "an errno", _INT_MAX)
    if value == 0:
        raise BadMessage("REFUSED needs a positive errno: 0 would say that it worked")
    return value


def _read_request(digits: str) -> int:
    return number(digits, "a request id", MAX_REQUEST)


def _read_number(digits: str) -> int:
    return number(digits, "a node number", _INT_MAX)


def _identity(node: str, address: str, port: str, name: str) -> NodeIdentity:
    return NodeIdentity(_read_number(node), address, number(port, "a port", _PORT_MAX), check_name(name))


def _lock(request: str, *identity: str) -> Lock:
    return Lock(_read_request(request), _identity(*identity))


def _lock_in(request: str, sequence: str, representative: str, *identity: str) -> LockIn:
    ring = Ring(number(sequence, "a ring's sequence", _SEQUENCE_MAX), _read_number(representative))
    return LockIn(_read_request(request), _identity(*identity), ring)


_FORMS: Final[Mapping[bytes, tuple[int, Callable[..., OrderingMessage]]]] = {
    b"LOCK": (5, _lock),
    b"LOCKIN": (7, _lock_in),
    b"LOCKED": (1, lambda request: Locked(_read_request(request))),
    b"QUEUED": (2, lambda request, reason: Queued(_read_request(request), reason)),
    b"REFUSED": (3, lambda request, errno, reason: Refused(_read_request(request), _errno(errno), reason)),
    b"CANCEL": (1, lambda request: Cancel(_read_request(request))),
    b"UNLOCKED": (1, lambda node: Unlocked(_read_number(node))),
    b"WAITING": (2, lambda node, reason: Waiting(_read_number(node), reason)),
    b"FORGET": (3, lambda node, boot, space: Forget(Life(_read_number(node), boot), check_lockspace(space))),
    b"FORGOTTEN": (3, lambda node, boot, space: Forgotten(Life(_read_number(node), boot), check_lockspace(space))),
}
_SHARED: Final = (Report, Dump, Replace, Status, ItemCount, Item)
