"""The protocol between ocfs2_controld and its clients: mount.ocfs2, ocfs2_hb_ctl, fsck, debugfs and our own tools.

The grammar and its quirks were observed on ocfs2-tools 1.8.7 and on both upstream daemons. REPORT, FENCE, FENCED and
REPLACE are our extensions. A message is a keyword followed by its fields:

    MOUNT fstype uuid cluster device service      MRESULT fstype uuid code service      UNMOUNT fstype uuid service
    STATUS code text                              ITEMCOUNT count                       ITEM text
    LISTFS fstype cluster                         LISTMOUNTS fstype uuid                LISTCLUSTERS
    DUMP        REPORT        REPLACE             FENCED node life                      FENCE node

The reply to a list request is ITEMCOUNT n, n ITEMs and STATUS 0 (lists.py). The reply to any other request, and any
error at any time, is a STATUS. Codes are positive errnos; 114 (EALREADY) tells the client to go ahead and mount. The
client closes the connection.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import astuple
from typing import ClassVar, Final, TypeAlias, assert_never

from protocol import framing
from protocol.framing import BadMessage, command, join_words, read, shown, to_bytes
from protocol.frozen import frozen

__all__ = [
    "MOUNT_SERVICE",
    "NO_VOLUME",
    "ClientMessage",
    "Dump",
    "Fence",
    "Fenced",
    "Item",
    "ItemCount",
    "ListClusters",
    "ListFs",
    "ListMounts",
    "Mount",
    "MountResult",
    "Replace",
    "Report",
    "Status",
    "Unmount",
    "encode",
    "parse",
    "status",
]

MOUNT_SERVICE: Final = "ocfs2"
"""The service name that mount.ocfs2, and ocfs2_hb_ctl when the kernel runs it, use for a mount."""
NO_VOLUME: Final = "0" * 32
"""The UUID in the request with which a boot waits until the cluster admits mounts."""

_INT_MIN: Final = -(2**31)
_INT_MAX: Final = 2**31 - 1
_UINT_MAX: Final = 2**32 - 1
_STRTOL: Final = re.compile(r"[\t\n\v\f\r]*[+-]?[0-9]+")


@frozen
class Mount:
    """A request to mount the filesystem, or to use it under another service name.

    Attributes:
        fstype: "ocfs2".
        uuid: 32 hex digits, as the client sent them.
        cluster: the cluster name from the superblock.
        device: as the user typed it, not canonical. May contain spaces if the service is "ocfs2".
        service: "ocfs2", a tool's name, or any other string. May contain spaces, but must not end in " ocfs2".
    """

    word: ClassVar[str] = "MOUNT"
    fstype: str
    uuid: str
    cluster: str
    device: str
    service: str


@frozen
class MountResult:
    """The result of the mount.

    Attributes:
        code: 0 on success; otherwise any int, either an errno or a com_err code such as -1485330940.
    """

    word: ClassVar[str] = "MRESULT"
    fstype: str
    uuid: str
    code: int
    service: str


@frozen
class Unmount:
    """A service stops using the filesystem."""

    word: ClassVar[str] = "UNMOUNT"
    fstype: str
    uuid: str
    service: str


@frozen
class Status:
    """A reply.

    Attributes:
        code: 0 or a positive errno. Other daemons may send a negative number, which clients treat as an error.
        text: human-readable. We never send it empty, because upstream's clients cannot parse such a record.
    """

    word: ClassVar[str] = "STATUS"
    code: int
    text: str


@frozen
class ListFs:
    """Lists the filesystems that are mounted in the cluster."""

    word: ClassVar[str] = "LISTFS"
    fstype: str
    cluster: str


@frozen
class ListMounts:
    """Lists the services that use the filesystem on this node."""

    word: ClassVar[str] = "LISTMOUNTS"
    fstype: str
    uuid: str


@frozen
class ListClusters:
    """Asks which cluster this node runs."""

    word: ClassVar[str] = "LISTCLUSTERS"


@frozen
class ItemCount:
    """Starts a list; 0 to 2**32 - 1 items follow."""

    word: ClassVar[str] = "ITEMCOUNT"
    count: int


@frozen
class Item:
    """One item of 1 to 250 bytes, spaces and newlines included. An empty item parses, but list readers reject it."""

    word: ClassVar[str] = "ITEM"
    text: str


@frozen
class Dump:
    """Requests the debug log. The reply's items are concatenated without a separator."""

    word: ClassVar[str] = "DUMP"


@frozen
class Report:
    """Requests the daemon's full status. The reply's items, concatenated, form one JSON document."""

    word: ClassVar[str] = "REPORT"


@frozen
class Fenced:
    """An operator's acknowledgement that a node was fenced.

    Attributes:
        node: the node name, which may contain spaces.
        life: the id of the boot that was fenced, without spaces; empty if the node has not been seen.
    """

    word: ClassVar[str] = "FENCED"
    node: str
    life: str


@frozen
class Fence:
    """An operator's request to fence a node now. It is answered when the fence has succeeded or failed.

    Attributes:
        node: the node name, which may contain spaces.
    """

    word: ClassVar[str] = "FENCE"
    node: str


@frozen
class Replace:
    """Tells the daemon to exit at once and leave all state in place for a successor."""

    word: ClassVar[str] = "REPLACE"


ClientMessage: TypeAlias = (
    Mount
    | MountResult
    | Unmount
    | Status
    | ListFs
    | ListMounts
    | ListClusters
    | ItemCount
    | Item
    | Dump
    | Report
    | Fence
    | Fenced
    | Replace
)


def parse(text: bytes) -> ClientMessage:
    """Parse a record's text. The keyword is case-sensitive, must match in full and must start at the first byte.

    Raises:
        BadMessage: the text is not a valid message. Upstream's daemons never reply to it; ours sends a STATUS with the
            exception's code.
    """
    message = read(text, _FORMS)
    if message is None:
        raise BadMessage(f"Unknown message {shown(command(text))}")
    return message


def encode(message: ClientMessage) -> bytes:
    """Encode a message as a record that `parse` reads back unchanged (for strings, see `framing.to_bytes`).

    Raises:
        BadMessage: a field would be read back differently, or no receiver would accept it.
        TextTooLong: the message does not fit. `status` and `document` handle long strings.
    """
    return framing.encode(_text(message))


def status(code: int, text: str) -> bytes:
    """Encode a STATUS with any text: a long one is truncated, and an empty one gets a default.

    Args:
        code: 0 or a positive errno.
        text: human-readable.

    Raises:
        BadMessage: the code is negative or does not fit a 32-bit int.
    """
    _check_code(code, Status.word, low=0)
    return framing.encode_sentence(f"{Status.word} {code}", text or ("OK" if code == 0 else f"Error {code}"))


def _text(message: ClientMessage) -> bytes:
    match message:
        case Mount():
            return _mount_text(message)
        case MountResult(fstype, uuid, code, service):
            _check_code(code, message.word, low=_INT_MIN)
            return join_words(message.word, fstype, uuid, str(code), service)
        case Status(code, text):
            _check_code(code, message.word, low=0)
            _check_some(text, "STATUS needs a text: clients treat an empty one as an I/O error")
            return join_words(message.word, str(code), text)
        case ItemCount(count):
            return join_words(message.word, str(framing.number(str(count), "the item count", _UINT_MAX)))
        case Item(text):
            return _item_text(text)
        case Fenced(node, life):
            _check_some(node, "FENCED needs the name of a node")
            if " " in life:
                raise BadMessage(f"FENCED cannot carry the boot id {shown(to_bytes(life))}: it contains a space")
            return join_words(message.word, f"{node} {life}")
        case Fence(node):
            _check_some(node, "FENCE needs the name of a node")
            return join_words(message.word, node)
        case Unmount() | ListFs() | ListMounts() | ListClusters() | Dump() | Report() | Replace():
            return join_words(message.word, *astuple(message))
        case _:
            assert_never(message)


def _mount_text(mount: Mount) -> bytes:
    if mount.service == MOUNT_SERVICE:
        return join_words(mount.word, mount.fstype, mount.uuid, mount.cluster, f"{mount.device} {mount.service}")
    if mount.service.endswith(f" {MOUNT_SERVICE}"):
        raise BadMessage(
            f"MOUNT cannot carry the service {shown(to_bytes(mount.service))}: everything before its last word would"
            " be read as the device"
        )
    return join_words(mount.word, mount.fstype, mount.uuid, mount.cluster, mount.device, mount.service)


def _mount(fstype: str, uuid: str, cluster: str, device: str, service: str) -> Mount:
    """Build a Mount. If the last word is "ocfs2", it is the service, and all between it and the cluster is the device.

    A user runs `mount "img/my disk.img"`. The grammar alone gives device "img/my" and service "disk.img ocfs2". But the
    MRESULT and the kernel's UNMOUNT will name the service "ocfs2", so neither would match the mount. The cost is that a
    multi-word service name cannot end in "ocfs2".
    """
    rest = f"{device} {service}"
    if rest.endswith(f" {MOUNT_SERVICE}"):
        device, service = rest.removesuffix(f" {MOUNT_SERVICE}"), MOUNT_SERVICE
    return Mount(fstype, uuid, cluster, device, service)


def _mresult(fstype: str, uuid: str, code: str, service: str) -> MountResult:
    """Build a MountResult. Unlike STATUS, it rejects an empty code, which does not prove that the mount worked."""
    value = _strtol(code) if code else None
    if value is None:
        raise BadMessage(f"Invalid error code string: {code}")
    return MountResult(fstype, uuid, value, service)


def _status(code: str, text: str) -> Status:
    value = _strtol(code)
    if value is None:
        raise BadMessage(f"STATUS needs a 32-bit number as its code, not {shown(to_bytes(code))}")
    return Status(value, text)


def _fence(node: str) -> Fence:
    _check_some(node, "FENCE needs the name of a node")
    return Fence(node)


def _fenced(rest: str) -> Fenced:
    """Build a Fenced. The boot id is the last word, so the node name may contain spaces."""
    node, blank, life = rest.rpartition(" ")
    if not blank:
        raise BadMessage("FENCED takes 2 arguments, but got 1: the node's boot id is missing")
    _check_some(node, "FENCED needs the name of a node")
    return Fenced(node, life)


def _strtol(digits: str) -> int | None:
    """Parse like C's strtol in base 10: "" is 0. Return None if characters are left over or an int overflows."""
    if not digits:
        return 0
    if not _STRTOL.fullmatch(digits):
        return None
    value = int(digits)
    return value if _INT_MIN <= value <= _INT_MAX else None


def _item_text(text: str) -> bytes:
    _check_some(text, "ITEM needs a text: readers of a list refuse an empty one")
    return join_words(Item.word, text)


def _check_code(code: int, word: str, low: int) -> None:
    if not low <= code <= _INT_MAX:
        raise BadMessage(f"{word} cannot carry the code {code}: it must be from {low} to {_INT_MAX}")


def _check_some(text: str, sentence: str) -> None:
    if not text:
        raise BadMessage(sentence)


_FORMS: Final[Mapping[bytes, tuple[int, Callable[..., ClientMessage]]]] = {
    b"MOUNT": (5, _mount),
    b"MRESULT": (4, _mresult),
    b"UNMOUNT": (3, Unmount),
    b"STATUS": (2, _status),
    b"LISTFS": (2, ListFs),
    b"LISTMOUNTS": (2, ListMounts),
    b"LISTCLUSTERS": (0, ListClusters),
    b"ITEMCOUNT": (1, lambda count: ItemCount(framing.number(count, "the item count", _UINT_MAX))),
    b"ITEM": (1, Item),
    b"DUMP": (0, Dump),
    b"REPORT": (0, Report),
    b"FENCE": (1, _fence),
    b"FENCED": (1, _fenced),
    b"REPLACE": (0, Replace),
}
