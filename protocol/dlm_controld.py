"""The only dlm_controld 4 message that we read and write: its protocol handshake.

All dlm_controld daemons share one CPG group. At every join, each announces the versions that it supports and the
version that it runs, which is none while it starts. A starting daemon serves no mount until all members have announced
theirs, or one has named the running version. It exits if it does not support that version.
"""

import struct
from typing import Final

GROUP: Final = "dlm:controld\0"
UNSUPPORTED_MAJOR: Final = 2007
"""A major version that no dlm_controld supports."""

_TYPE: Final = 1
_HANDSHAKE: Final = struct.Struct("<6xHI28x16H")
"""Type, sender, and four versions of four numbers each: the daemon's and kernel's maximum, then the running ones."""


def running_version(payload: bytes) -> int | None:
    """Return the sender's running major version (0 while it starts), or None if this is not a handshake."""
    if len(payload) < _HANDSHAKE.size:
        return None
    kind, _, *versions = _HANDSHAKE.unpack_from(payload)
    return int(versions[8]) if kind == _TYPE else None


def handshake(node: int, running: int = UNSUPPORTED_MAJOR) -> bytes:
    """Encode the handshake of a node that runs this major version."""
    return _HANDSHAKE.pack(_TYPE, node, *(running, 1, 1, 0, 1, 1, 1, 0) * 2)
