"""What a daemon announces about its reservation key, on a CPG group of its own.

One JSON object, sent after each change of its content or of the group's membership. Unknown fields are ignored.
The key of a node that has announced none is derived from the configuration.
"""

import json
from contextlib import suppress
from dataclasses import asdict
from typing import Annotated, Final, TypeAlias

from protocol.framing import BadMessage
from protocol.frozen import frozen
from protocol.json_messages import MALFORMED, Json, Read, Reader, typed

CHANNEL: Final = "ocfs2_controld.keys"
VERSION: Final = 1
"""An incompatible version would need a different CPG group."""
MAX_KEY: Final = 2**64 - 1
_MAX_SESSION: Final = 2**24 - 1
_FIRST: Final = ("key", "registering", "disks", "uncovered")


def _session_number(value: Json) -> int:
    number = typed(value, int)
    if not 0 <= number <= _MAX_SESSION:
        raise ValueError(f"{number} does not fit into an ISID")
    return number


@frozen
class Session:
    """An iSCSI session of a node.

    Attributes:
        initiator: the node's name, as it spells it: LIO heeds the capitals when it compares sessions.
        target: the target's name.
        group: the tag of the target's portal group.
        number: the kernel's, from which open-iscsi makes the ISID.
        user: a digest of the CHAP user's name; empty without CHAP.
    """

    initiator: str
    target: str
    group: int
    number: Annotated[int, _session_number]
    user: str = ""


@frozen
class Unanswered:
    """A failed node for which a login has been unanswered, and all the sessions that its fence has to end.

    Attributes:
        boot: that of the node, if it was fenced as a member; otherwise empty.
    """

    node: int
    sessions: tuple[Session, ...]
    boot: str = ""


def _key(value: Json) -> int:
    if not 0 < (key := typed(value, int)) <= MAX_KEY:
        raise ValueError(f"{key} is not a reservation key")
    return key


def _or_else(kind: object, *, default: object) -> Read:
    """Read a field whose damage must not hide the key."""

    def read(value: Json) -> object:
        try:
            return _reader(kind)(value)
        except MALFORMED:
            return default

    return read


def valid_keys(value: object) -> tuple[int, ...]:
    """The keys in a list from JSON. Anything else is left out."""
    return tuple(it for it in value if type(it) is int and 0 < it <= MAX_KEY) if isinstance(value, list) else ()


def valid_sessions(value: object) -> tuple[Session, ...] | None:
    """The sessions in a list from JSON; None if there is anything else in it, because a part of them proves nothing."""
    sessions: tuple[Session, ...] | None = _or_else(tuple[Session, ...], default=None)(value)
    return sessions


def _valid_logins(value: object) -> tuple[Unanswered, ...]:
    """A damaged entry does not hide the others."""
    found = []
    for each in value if isinstance(value, list) else ():
        with suppress(*MALFORMED):
            found.append(_reader(Unanswered)(each))
    return tuple(found)


_Texts: TypeAlias = Annotated[tuple[str, ...], _or_else(tuple[str, ...], default=())]
_Logins: TypeAlias = Annotated[tuple[Unanswered, ...], _valid_logins]


@frozen
class Announcement:
    """A node's reservation key.

    Attributes:
        key: the key that the node has registered, or is about to.
        registering: the registration is not complete.
        disks: the world-wide identifiers of its shared disks, as far as it knows them.
        uncovered: a volume that it uses on a disk outside `disks`; empty if there is none.
        split: the paths of one of its disks disagree.
        initiators: the iSCSI initiator names and NVMe host ids with which it reaches its disks.
        devices: its disks as they are configured, even those that are gone.
        in_use: those that hold a volume in use, each by its identifier or else as configured; None if not said.
        former: other keys that its earlier boots, or a renamed peer's, may have left on the disks.
        sessions: all its iSCSI sessions; None if not said.
        boots_from_iscsi: it logs in before its iscsid runs.
        unanswered: the logins of which it knows, whichever member has sent them.
        logging_in: its own that are under way. They count as unanswered if it leaves the group meanwhile.
        logged_in: those of `sessions` whose login has been answered.
        answered: for nodes in `unanswered`, the sessions that its own logins have ended since. Only status uses that.
        secrets: for each of `sessions`, a mark of its CHAP secret. Only status uses that.
        boot: the id of its boot; empty if not said.
    """

    key: Annotated[int, _key]
    registering: bool = False
    disks: tuple[str, ...] = ()
    uncovered: str = ""
    split: Annotated[bool, _or_else(bool, default=False)] = False
    initiators: _Texts = ()
    devices: _Texts = ()
    in_use: Annotated[tuple[str, ...] | None, _or_else(tuple[str, ...], default=None)] = None
    former: Annotated[tuple[int, ...], valid_keys] = ()
    sessions: Annotated[tuple[Session, ...] | None, valid_sessions] = None
    boots_from_iscsi: Annotated[bool, _or_else(bool, default=True)] = False
    unanswered: _Logins = ()
    logging_in: _Logins = ()
    logged_in: Annotated[tuple[Session, ...], _or_else(tuple[Session, ...], default=())] = ()
    answered: _Logins = ()
    secrets: _Texts = ()
    boot: Annotated[str, _or_else(str, default="")] = ""


_reader: Final = Reader(optional=frozenset(Announcement.__dataclass_fields__).difference(_FIRST))
"""It also lets `Unanswered.boot` be missing."""


def encode(announcement: Announcement) -> bytes:
    """Encode an announcement. The fields that came after the first release are left out while they say nothing."""
    unsaid = asdict(Announcement(0))
    fields = asdict(announcement).items()
    return json.dumps({name: value for name, value in fields if name in _FIRST or value != unsaid[name]}).encode()


def decode(payload: bytes) -> Announcement:
    """Parse an announcement. Raises BadMessage."""
    try:
        data = json.loads(payload)
    except (ValueError, RecursionError):
        raise BadMessage("an announcement of a key is not valid JSON") from None
    try:
        announcement: Announcement = _reader(Announcement)(data)
    except MALFORMED:
        raise BadMessage("an announcement of a key lacks a field, or has one of the wrong type") from None
    return announcement
