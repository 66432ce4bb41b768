"""The messages by which the daemons share damaged volumes, and serve `ocfs2_ctl fsck` and `ocfs2_ctl waive`.

Each is one JSON object with "version" and "type". Other versions, types and fields are ignored. They have a CPG group
of their own, which a daemon before release 0.5 does not join.

A command sends one Request on SOCKET, as a line. It gets a line for each node's Answer, one for each open Damage of the
volume, and then an empty line.
"""

import json
from dataclasses import asdict
from typing import Any, Final, TypeAlias

from protocol import backing
from protocol.frozen import frozen
from protocol.json_messages import decode_versioned, typed

CHANNEL: Final = "ocfs2_controld.damage"
SOCKET: Final = "damage.sock"
VERSION: Final = 1
ANSWER_SECONDS: Final = 15.0
MAX_TEXT: Final = 256
MAX_SOURCES: Final = 128


@frozen
class Damage:
    """One report of a kernel that a volume is damaged.

    Attributes:
        id: the boot, the number of the line in its kernel's log, and the lockspace.
        lockspace: the UUID of an OCFS2 volume, or the name in GFS2's lock table.
        node: the name of the node that has found it.
        device: its path on that node; empty if it is not known.
        evidence: the line of the log.
        at: seconds since the epoch.
        backings: the disks under it, which tell it from a copy.
    """

    id: str
    lockspace: str
    label: str
    node: str
    device: str
    evidence: str
    at: float
    backings: tuple[backing.Backing, ...] = ()


@frozen
class Ended:
    """The reply to a Damage that has been checked or waived while its sender was away."""

    id: str


@frozen
class Request:
    """Asks every daemon about a volume.

    Attributes:
        id: repeated in the answers.
        ends: the ids of the reports of damage to end first.
        waives_writes: also end the finding that writes were refused, on the command's node only.
    """

    id: str
    lockspace: str
    ends: tuple[str, ...] = ()
    waives_writes: bool = False


@frozen
class Answer:
    """What one node does with that volume.

    Attributes:
        mounted: its kernel has the filesystem, even if that has left the lockspace, or never joined it.
        trying: a mount of it waits, or will be repeated.
        unknown_sources: the sources of the mounts that will be repeated, and whose volume that node cannot identify.
        unsaved: why its record of damage cannot be written; empty if it can.
    """

    id: str
    node: int
    mounted: bool = False
    trying: bool = False
    unknown_sources: tuple[str, ...] = ()
    unsaved: str = ""


Message: TypeAlias = Damage | Ended | Request | Answer


def encode(message: Message) -> bytes:
    """Encode a message. It has no line break."""
    return json.dumps({"version": VERSION, "type": type(message).__name__, **asdict(message)}).encode()


def decode(payload: bytes) -> Message | None:
    """Parse a payload. Return None if this version does not understand it."""
    return decode_versioned(payload, VERSION, _message)


def damage_from_json(fields: dict[str, Any]) -> Damage:
    """Read a Damage. Raises KeyError, TypeError or ValueError."""
    if not 0 <= (at := typed(fields["at"], float)) < 1 << 36:
        raise ValueError("not a time")
    texts = {key: _text(fields[key]) for key in ("id", "lockspace", "label", "node", "device", "evidence")}
    return Damage(**texts, at=at, backings=backing.from_json(fields["backings"]))


def _message(fields: dict[str, Any]) -> Message | None:
    key = _text(fields["id"])
    match fields["type"]:
        case "Damage":
            return damage_from_json(fields)
        case "Ended":
            return Ended(key)
        case "Request":
            return Request(
                key, _text(fields["lockspace"]), _texts(fields["ends"]), typed(fields["waives_writes"], bool)
            )
        case "Answer":
            mounted, trying = typed(fields["mounted"], bool), typed(fields["trying"], bool)
            sources = _texts(fields["unknown_sources"])
            return Answer(key, typed(fields["node"], int), mounted, trying, sources, _text(fields["unsaved"]))
        case _:
            return None


def _text(value: object) -> str:
    return typed(value, str)[:MAX_TEXT]


def _texts(value: object) -> tuple[str, ...]:
    return tuple(map(_text, typed(value, list)))
