"""The one message of dlm_controld 4 that we read and write: its handshake.

Each dlm_controld is in one group of corosync, and says there at every join which versions it can speak and which it
runs. One that starts runs none. It serves no mount until all members have spoken, or one has named the version that
runs; if it cannot speak that version, it ends.
"""

import struct
from typing import Final

GROUP: Final = "dlm:controld\0"
OURS: Final = 2007
"""A major version that no dlm_controld speaks."""

_TYPE: Final = 1
_HANDSHAKE: Final = struct.Struct("<6xHI28x16H")
"""Type, sender, and four versions of four numbers: the highest of daemon and kernel, then those that run."""


def running_version(payload: bytes) -> int | None:
    """The major version that the sender runs, 0 while it starts; None for what is no handshake."""
    if len(payload) < _HANDSHAKE.size:
        return None
    kind, _, *versions = _HANDSHAKE.unpack_from(payload)
    return int(versions[8]) if kind == _TYPE else None


def handshake(node: int, running: int = OURS) -> bytes:
    """The handshake of a node that runs this major version."""
    return _HANDSHAKE.pack(_TYPE, node, *(running, 1, 1, 0, 1, 1, 1, 0) * 2)
