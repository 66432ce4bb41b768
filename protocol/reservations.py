"""What a daemon announces about its reservation key, on a CPG group of its own.

One JSON object, sent after each change of its content or of the group's membership. Unknown fields are ignored.
The key of a node that has announced none is derived from the configuration.
"""

import json
from contextlib import suppress
from dataclasses import asdict
from typing import Annotated, Final

from protocol.framing import BadMessage
from protocol.frozen import frozen
from protocol.json_messages import MALFORMED, Json, Reader, typed

CHANNEL: Final = "ocfs2_controld.keys"
VERSION: Final = 1
"""An incompatible version would need a different CPG group."""
MAX_KEY: Final = 2**64 - 1
_MAX_SESSION: Final = 2**24 - 1
_FIRST: Final = ("key", "registering", "disks", "uncovered")
_reader: Final = Reader()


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
    """A failed node for which a login has been unanswered, and all the sessions that its fence has to end."""

    node: int
    sessions: tuple[Session, ...]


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
    """

    key: int
    registering: bool = False
    disks: tuple[str, ...] = ()
    uncovered: str = ""
    split: bool = False
    initiators: tuple[str, ...] = ()
    devices: tuple[str, ...] = ()
    in_use: tuple[str, ...] | None = None
    former: tuple[int, ...] = ()
    sessions: tuple[Session, ...] | None = None
    boots_from_iscsi: bool = False
    unanswered: tuple[Unanswered, ...] = ()
    logging_in: tuple[Unanswered, ...] = ()
    logged_in: tuple[Session, ...] = ()


def encode(announcement: Announcement) -> bytes:
    """Encode an announcement. The fields that came after the first release are left out while they say nothing."""
    unsaid = asdict(Announcement(0))
    fields = asdict(announcement).items()
    return json.dumps({name: value for name, value in fields if name in _FIRST or value != unsaid[name]}).encode()


def _texts(value: object) -> tuple[str, ...] | None:
    return tuple(value) if isinstance(value, list) and all(isinstance(each, str) for each in value) else None


def valid_keys(value: object) -> tuple[int, ...]:
    """The keys in a list from JSON. Anything else is left out."""
    return tuple(it for it in value if type(it) is int and 0 < it <= MAX_KEY) if isinstance(value, list) else ()


def valid_sessions(value: object) -> tuple[Session, ...] | None:
    """The sessions in a list from JSON; None if there is anything else in it, because a part of them proves nothing."""
    try:
        sessions: tuple[Session, ...] = _reader(tuple[Session, ...])(value)
    except MALFORMED:
        return None
    return sessions


def _unanswered(value: object) -> tuple[Unanswered, ...]:
    """A damaged entry does not hide the others."""
    found = []
    for each in value if isinstance(value, list) else ():
        with suppress(*MALFORMED):
            found.append(_reader(Unanswered)(each))
    return tuple(found)


def decode(payload: bytes) -> Announcement:
    """Parse an announcement. Raises BadMessage."""
    try:
        data = json.loads(payload)
    except (ValueError, RecursionError):
        raise BadMessage("an announcement of a key is not valid JSON") from None
    match data:
        case {"key": int(key), "registering": bool(registering), "disks": list(disks), "uncovered": str(uncovered)} if (
            0 < key <= MAX_KEY and all(isinstance(disk, str) for disk in disks)
        ):
            initiators, devices, in_use = (_texts(data.get(name)) for name in ("initiators", "devices", "in_use"))
            split, former = data.get("split") is True, valid_keys(data.get("former"))
            return Announcement(
                *(key, registering, tuple(disks), uncovered, split, initiators or (), devices or (), in_use, former),
                sessions=valid_sessions(data.get("sessions")),
                boots_from_iscsi=data.get("boots_from_iscsi", False) is not False,
                unanswered=_unanswered(data.get("unanswered")),
                logging_in=_unanswered(data.get("logging_in")),
                logged_in=valid_sessions(data.get("logged_in")) or (),
            )
        case _:
            raise BadMessage("an announcement of a key lacks a field, or has one of the wrong type")
