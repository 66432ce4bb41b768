"""What a daemon announces about its reservation key, on a CPG group of its own.

One JSON object, sent after each change of its content or of the group's membership. Unknown fields are ignored.
Daemons before 0.2.0 are not in the group; the others derive their keys from the configuration.
"""

import json
from dataclasses import asdict
from typing import Final

from protocol.framing import BadMessage
from protocol.frozen import frozen

CHANNEL: Final = "ocfs2_controld.keys"
VERSION: Final = 1
"""An incompatible version would need a different CPG group."""
MAX_KEY: Final = 2**64 - 1


@frozen
class Announcement:
    """A node's reservation key.

    Attributes:
        key: the key that the node has registered, or is about to.
        registering: the registration is not complete.
        disks: the world-wide identifiers of its shared disks, as far as it knows them.
        uncovered: a volume that it uses on a disk outside `disks`; empty if there is none.
        split: the paths of one of its disks disagree. Since release 0.4.
    """

    key: int
    registering: bool = False
    disks: tuple[str, ...] = ()
    uncovered: str = ""
    split: bool = False


def encode(announcement: Announcement) -> bytes:
    """Encode an announcement."""
    fields = asdict(announcement)
    if not announcement.split:
        del fields["split"]
    return json.dumps(fields).encode()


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
            return Announcement(key, registering, tuple(disks), uncovered, data.get("split") is True)
        case _:
            raise BadMessage("an announcement of a key lacks a field, or has one of the wrong type")
