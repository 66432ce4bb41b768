"""The protocol between the two local daemons. It keeps a node entry from changing while a lockspace refers to it.

ocfs2_controld sends LOCK and CANCEL, and o2cb_controld replies with the others. The node-entry lock itself is a file
descriptor passed with LOCKED (SCM_RIGHTS); a LOCKED without one grants nothing. UNLOCKED (to o2cb_controld) and WAITING
(to ocfs2_controld) are hints: losing one causes a delay, but never breaks the ordering.

    LOCK request number address port name      LOCKED request             QUEUED request reason
    REFUSED request errno reason               CANCEL request             UNLOCKED number          WAITING number reason

With the dlm driver, a node's entry in the kernel belongs to one boot. Only that driver uses these messages:

    LOCKIN request sequence representative number address port name       LOCK, with the requester's current ring
    FORGET number boot lockspace               FORGOTTEN number boot lockspace

Records and argument splitting are the same as on the client socket. Names come last because the kernel allows spaces in
them. The socket also accepts REPORT, DUMP and REPLACE, and carries their replies STATUS, ITEMCOUNT and ITEM.
"""

from collections.abc import Callable, Mapping
from typing import ClassVar, Final, TypeAlias

from protocol import client, framing
from protocol.client import Dump, Item, ItemCount, Replace, Report, Status
from protocol.framing import BadMessage, command, join_words, number, read, shown, to_bytes
from protocol.frozen import frozen
from protocol.identity import Life, NodeIdentity, Ring

MAX_NAME: Final = 64
"""Maximum length of a node name or lockspace name, in bytes."""

MAX_REQUEST: Final = 2**63 - 1
"""The largest request id. Ids are never reused on a connection, so a stale reply cannot match a new request."""

_INT_MAX: Final = 2**31 - 1
_SEQUENCE_MAX: Final = 2**64 - 1
_PORT_MAX: Final = 2**16 - 1


@frozen
class Lock:
    """Requests a node-entry lock, to be granted once the entry exists with exactly this number, address and port.

    Attributes:
        request: the requester's id for this request, 0 to MAX_REQUEST. Every reply repeats it.
        identity: the node. If it can never be granted, such as number 0, the reply is REFUSED.
    """

    word: ClassVar[str] = "LOCK"
    request: int
    identity: NodeIdentity


@frozen
class LockIn:
    """Like Lock, but answered only from a membership at least as new as the requester's.

    B fails and comes back at the same address. On A, ocfs2_controld has seen both events and o2cb_controld neither, so
    to o2cb_controld the entry for B's previous boot still looks valid.

    Attributes:
        request: as in Lock.
        identity: as in Lock.
        ring: the requester's ring at the time of the request.
    """

    word: ClassVar[str] = "LOCKIN"
    request: int
    identity: NodeIdentity
    ring: Ring


@frozen
class Forget:
    """Requests removal of the node entry left by a failed boot, so that the lockspace can start without it.

    The kernel replays a failed member's journal only if the member's entry is gone, or has been recreated, when the
    lockspace starts.

    Attributes:
        life: the failed boot, which has been fenced.
        lockspace: the lockspace to be started. It no longer has a member entry for the node in the local kernel.
    """

    word: ClassVar[str] = "FORGET"
    life: Life
    lockspace: str


@frozen
class Forgotten:
    """The node entry was removed after exactly this FORGET was received.

    Lockspaces F and G both ask about B's previous boot. A reply that named neither the boot nor the lockspace could
    later let F start on behalf of a newer boot of B.
    """

    word: ClassVar[str] = "FORGOTTEN"
    life: Life
    lockspace: str


@frozen
class Locked:
    """The lock is granted; its descriptor is attached."""

    word: ClassVar[str] = "LOCKED"
    request: int


@frozen
class Queued:
    """The request has to wait. Sent again when the reason changes. The reason is truncated to fit."""

    word: ClassVar[str] = "QUEUED"
    request: int
    reason: str


@frozen
class Refused:
    """The request is refused for good.

    Attributes:
        errno: positive; returned to the MOUNT that needed the lock.
        reason: truncated to fit.
    """

    word: ClassVar[str] = "REFUSED"
    request: int
    errno: int
    reason: str


@frozen
class Cancel:
    """Cancels a request. A reply may already be in flight, with a descriptor that must be closed."""

    word: ClassVar[str] = "CANCEL"
    request: int


@frozen
class Unlocked:
    """Hint: the lock for this node number was released, so check again now."""

    word: ClassVar[str] = "UNLOCKED"
    number: int


@frozen
class Waiting:
    """Hint: a change to this node's entry waits for the receiver's member entries. The reason is truncated to fit."""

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
    """Return the name if it is valid for a configfs node directory.

    Raises:
        BadMessage: it is empty, longer than 64 bytes, "." or "..", or contains a slash, a NUL or a newline.
    """
    return _check_directory(name, "node")


def check_lockspace(name: str) -> str:
    """Return the name if it is valid for a lockspace.

    Raises:
        BadMessage: as for check_name.
    """
    return _check_directory(name, "lockspace")


def _check_directory(name: str, what: str) -> str:
    raw = to_bytes(name)
    if not name:
        raise BadMessage(f"a {what} needs a name")
    if len(raw) > MAX_NAME:
        raise BadMessage(f"the {what} name {shown(raw)} has {len(raw)} bytes; the limit is {MAX_NAME}")
    if name in (".", ".."):
        raise BadMessage(f'a {what} cannot be named "{name}": every directory already has that entry')
    for letter, called in (("/", "a slash"), ("\0", "a NUL"), ("\n", "a newline")):
        if letter in name:
            raise BadMessage(
                f"the {what} name {shown(raw)} contains {called}, which is not allowed in a configfs directory name"
            )
    return name


def parse(text: bytes) -> OrderingMessage:
    """Parse a record's text.

    Any node number that fits an int is accepted, even an impossible one, so that the reply can be REFUSED with a
    reason.

    Raises:
        BadMessage: the text is not a valid message, or contains an invalid name.
    """
    own = read(text, _FORMS)
    if own is not None:
        return own
    message = client.parse(text)
    if isinstance(message, _SHARED):
        return message
    raise BadMessage(f"Unknown message {shown(command(text))} on the ordering socket")


def encode(message: OrderingMessage) -> bytes:
    """Encode a message as a record that `parse` reads back unchanged, except that a reason may be truncated.

    Raises:
        BadMessage: a number is out of range, the address contains a space, or `check_name` fails.
        TextTooLong: the address is too long; see also `client.encode`.
    """
    match message:
        case Lock(request, node):
            return framing.encode(join_words(message.word, _request(request), *_arguments(node)))
        case LockIn(request, node, ring):
            in_ring = (_sequence(ring.sequence), _number(ring.representative))
            return framing.encode(join_words(message.word, _request(request), *in_ring, *_arguments(node)))
        case Forget(life, lockspace) | Forgotten(life, lockspace):
            return framing.encode(join_words(message.word, _number(life.node), life.boot, check_lockspace(lockspace)))
        case Locked(request) | Cancel(request):
            return framing.encode(join_words(message.word, _request(request)))
        case Queued(request, reason):
            return framing.encode_sentence(f"{message.word} {_request(request)}", reason)
        case Refused(request, errno, reason):
            code = str(_errno(str(errno)))
            return framing.encode_sentence(f"{message.word} {_request(request)} {code}", reason)
        case Unlocked(node_number):
            return framing.encode(join_words(message.word, _number(node_number)))
        case Waiting(node_number, reason):
            return framing.encode_sentence(f"{message.word} {_number(node_number)}", reason)
        case _:
            return client.encode(message)


def _arguments(node: NodeIdentity) -> tuple[str, str, str, str]:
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
        raise BadMessage("REFUSED needs a positive errno: 0 would mean success")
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
