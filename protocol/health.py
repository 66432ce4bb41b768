"""The messages by which the daemons share what their kernels report, on a CPG group of their own.

Each is one JSON object with "version" and "type". Other versions, types, kinds of problems and fields are ignored.
A daemon of release 0.1 is not in the group at all.
"""

import json
from dataclasses import asdict
from enum import StrEnum
from typing import Any, Final, TypeAlias

from protocol.frozen import frozen
from protocol.json_messages import decode_versioned, typed

CHANNEL: Final = "ocfs2_controld.health"
VERSION: Final = 1
MAX_BYTES: Final = 60_000
MAX_TEXT: Final = 200


class Kind(StrEnum):
    """What keeps I/O from proceeding."""

    DISK_FAILED = "disk_failed"
    DISK_STALLED = "disk_stalled"
    PORT_BLOCKED = "port_blocked"
    CONNECTION_DEAD = "connection_dead"
    NODE_SILENT = "node_silent"
    RECOVERY_STUCK = "recovery_stuck"
    JOURNAL_ABORTED = "journal_aborted"
    FILESYSTEM_ERROR = "filesystem_error"
    WITHDRAWN = "withdrawn"
    REPLAY_FAILED = "replay_failed"
    REPLAY_STUCK = "replay_stuck"
    SLOT_LOST = "slot_lost"
    JOURNAL_SKIPPED = "journal_skipped"
    LEFT_FROZEN = "left_frozen"
    MOUNT_STUCK = "mount_stuck"
    WRITES_REFUSED = "writes_refused"


PATH_FAULTS: Final = frozenset({Kind.DISK_FAILED, Kind.DISK_STALLED, Kind.PORT_BLOCKED, Kind.CONNECTION_DEAD})
"""Those for which timeouts.stuck can have a node fenced."""
SYMPTOMS: Final = frozenset({Kind.RECOVERY_STUCK, Kind.MOUNT_STUCK, Kind.LEFT_FROZEN})
"""Those that a healthy node can have too, as while it waits for a faulty one."""


@frozen
class Problem:
    """A problem of the node that reports it.

    Attributes:
        peer: the other node involved, or 0.
        place: the device, or the peer's address.
        port: the peer's port.
        detail: an error message, or the operation that has stalled.
        seconds: how long it has lasted.
    """

    kind: Kind
    lockspaces: tuple[str, ...]
    peer: int = 0
    place: str = ""
    port: int = 0
    detail: str = ""
    seconds: float = 0.0

    @property
    def subject(self) -> tuple[Kind, int, str]:
        """The key that identifies the same problem across reports."""
        return self.kind, self.peer, "" if self.port else self.lockspaces[0]


@frozen
class Problems:
    """All current problems of the sender. Sent when they change, and when a daemon joins the group."""

    problems: tuple[Problem, ...]


@frozen
class Joining:
    """The sender's kernel is listening, and is about to join this lockspace."""

    lockspace: str


@frozen
class Ping:
    """Lets the sender check that its messages are delivered."""

    serial: int


@frozen
class ProbeMe:
    """Asks `node` to probe the sender's port, at the address that its own kernel has for the sender."""

    node: int
    serial: int


@frozen
class Probed:
    """The reply to a ProbeMe from `node`."""

    node: int
    serial: int
    blocked: bool


Message: TypeAlias = Problems | Joining | Ping | ProbeMe | Probed


def encode(message: Message) -> bytes:
    """Encode a message. Problems that do not fit into one message are dropped."""
    payload = json.dumps({"version": VERSION, "type": type(message).__name__, **asdict(message)}).encode()
    if len(payload) > MAX_BYTES and isinstance(message, Problems):
        return encode(Problems(message.problems[: len(message.problems) // 2]))
    return payload


def decode(payload: bytes) -> Message | None:
    """Parse a payload. Return None if this version does not understand it."""
    return decode_versioned(payload, VERSION, _message)


def _message(fields: dict[str, Any]) -> Message | None:
    match fields["type"]:
        case "Problems":
            return Problems(tuple(_problem(each) for each in fields["problems"] if each["kind"] in list(Kind)))
        case "Joining":
            return Joining(_text(fields["lockspace"]))
        case "Ping":
            return Ping(typed(fields["serial"], int))
        case "ProbeMe":
            return ProbeMe(typed(fields["node"], int), typed(fields["serial"], int))
        case "Probed":
            return Probed(typed(fields["node"], int), typed(fields["serial"], int), typed(fields["blocked"], bool))
        case _:
            return None


def _problem(fields: dict[str, Any]) -> Problem:
    lockspaces, seconds = tuple(map(_text, typed(fields["lockspaces"], list))), typed(fields["seconds"], float)
    if not lockspaces or not 0 <= seconds < float("inf"):
        raise ValueError("a problem needs a lockspace and a duration")
    peer, port = typed(fields["peer"], int), typed(fields["port"], int)
    return Problem(
        Kind(fields["kind"]), lockspaces, peer, _text(fields["place"]), port, _text(fields["detail"]), seconds
    )


def _text(value: object) -> str:
    return "".join(char if char.isprintable() else "?" for char in typed(value, str)[:MAX_TEXT])
