"""The messages by which a node that has lost a disk learns whether its array still runs, on a CPG group of their own.

Each is one JSON object with "version" and "type". Other versions, types and fields are ignored. A disk is named by its
world-wide identifier. Nothing is sent while all nodes have their paths.
"""

from dataclasses import replace
from typing import Final, TypeAlias

from protocol.frozen import frozen
from protocol.json_messages import decode_message, encode_message

CHANNEL: Final = "ocfs2_controld.array"
VERSION: Final = 1
MAX_BYTES: Final = 60_000
RESET_SECONDS: Final = 25
"""The time without all paths after which a node resets, if going on could lose data. Few arrays boot faster."""
DETECTION_SECONDS: Final = 10.0
"""By the defaults of open-iscsi and NVMe, a dead path looks usable for this long after its last answer."""
ANNOUNCED: Final = "this node will reset itself: "
CANCELLED: Final = "the reset is cancelled"
"""How the log's notes on a countdown begin. `history` reads them, since a reset loses its own line."""


@frozen
class Lost:
    """The sender has no path to these disks, whose write cache is volatile. It repeats this every second.

    Attributes:
        holds_fences: it is counting down to its reset, and asks that no fence begins meanwhile.
    """

    disks: tuple[str, ...]
    holds_fences: bool


@frozen
class Read:
    """The sender has just read these disks, past its cache."""

    disks: tuple[str, ...]


Message: TypeAlias = Lost | Read


def encode(message: Message) -> bytes:
    """Encode a message. Disks that do not fit are dropped."""
    payload = encode_message(message, VERSION)
    if len(payload) > MAX_BYTES:
        return encode(replace(message, disks=message.disks[: len(message.disks) // 2]))
    return payload


def decode(payload: bytes) -> Message | None:
    """Parse a payload. Return None if this version does not understand it."""
    message: Message | None = decode_message(payload, VERSION, Message)
    return message
