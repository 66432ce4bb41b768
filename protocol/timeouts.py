"""The time-outs of o2cb, as the o2cb_controld daemons compare them on the CPG group "o2cb_timeouts".

A message is a sequence of must-match handshake blocks (handshake.py), each a u32 that the sender has read back from its
kernel. It is sent when a process joins the group, and when a value changes. Unknown blocks are ignored.

A difference is reported and refuses nobody: the kernels already refuse each other's connections, and a daemon that
exited could not say why.
"""

import struct
from collections.abc import Mapping
from typing import Final

from protocol import blocks
from protocol.blocks import Mode, magic_of
from protocol.framing import BadMessage

CHANNEL: Final = "o2cb_timeouts"
MAGICS: Final = {
    "dead_threshold": magic_of(Mode.MUST_MATCH, 16),
    "idle_timeout_ms": magic_of(Mode.MUST_MATCH, 17),
    "keepalive_delay_ms": magic_of(Mode.MUST_MATCH, 18),
    "reconnect_delay_ms": magic_of(Mode.MUST_MATCH, 19),
}
"""The block of each time-out, by its name in configfs and in controld.toml."""
_VALUE: Final = struct.Struct("<I")


def encode(values: Mapping[str, int]) -> bytes:
    """Encode time-outs, given by name."""
    return blocks.encode({MAGICS[key]: _VALUE.pack(value) for key, value in values.items()})


def decode(payload: bytes) -> dict[str, int]:
    """Return the time-outs in a message, by name.

    Raises:
        BadMessage: it is not a sequence of blocks, or a value is not a u32.
    """
    found = blocks.decode(payload)
    try:
        return {key: _VALUE.unpack(found[magic])[0] for key, magic in MAGICS.items() if magic in found}
    except struct.error:
        raise BadMessage(f"a time-out has {_VALUE.size} bytes") from None
