"""The message by which a daemon says whether its corosync would survive the next change of membership.

It is one JSON object, on a CPG group of its own.
"""

import json
from typing import Final

from protocol.json_messages import decode_versioned, typed

CHANNEL: Final = "ocfs2_controld.corosync"
VERSION: Final = 1
MAX_TEXT: Final = 400


def encode(why: str) -> bytes:
    """The message. `why` is the reason for which corosync would exit; empty if it would not."""
    return json.dumps({"version": VERSION, "why": why[:MAX_TEXT]}).encode()


def decode(payload: bytes) -> str | None:
    """The reason for which the sender's corosync would exit; None if this version does not understand the message."""
    return decode_versioned(payload, VERSION, lambda fields: typed(fields["why"], str)[:MAX_TEXT])
