"""The wire format of libdlmcontrol 4.1 to 4.3, the library behind dlm_tool. It uses native byte order."""

import struct
from collections.abc import Mapping
from enum import IntEnum, IntFlag
from typing import Final, NamedTuple

from protocol.framing import BadMessage, to_bytes, to_text
from protocol.frozen import frozen

SOCKETS: Final = ("@dlmc_query_sock", "@dlmc_sock")
HEADER: Final = struct.Struct("=5IiII64s")
"""Magic, version, command, option, length including the header, argument or result, flags, unused, name."""
MAGIC: Final = 0xD13CD13C
VERSION: Final = 0x00010001
MAX_BODY: Final = 4096
MAX_TEXT: Final = (1 << 20) - 1
"""Maximum size of a dump, in bytes. The library shows nothing of a longer one."""
MAX_NODES: Final = 64
"""Maximum number of nodes in a status reply. With more, the library overruns its arrays."""

_RUN_CHECK: Final = 16
_RUN_FAILED: Final = struct.pack("=I", 2 | 4)
_LOCKSPACE: Final = struct.Struct("=18I65s3x")
_MEMBER: Final = struct.Struct("=II32x")
_STATUS: Final = struct.Struct("=I4xI8xI4x")


class ToolCommand(IntEnum):
    """The supported commands."""

    DUMP = 1
    PLOCKS = 2
    LOCKSPACE = 3
    NODE = 4
    LOCKSPACES = 5
    NODES = 6
    FENCE_ACK = 12
    STATUS = 13
    CONFIG = 14


class NodeSet(IntEnum):
    """The option of NODES."""

    ALL = 1
    MEMBERS = 2
    NEXT = 3


class LockspaceFlag(IntFlag):
    """What a lockspace is doing on this node."""

    JOINING = 1
    LEAVING = 2
    STOPPED = 4


class WaitCondition(IntEnum):
    """What a membership change waits for before the members exchange their state."""

    NONE = 0
    RING = 1
    QUORUM = 2
    FENCING = 3


class StatusKind(IntEnum):
    """The subject of a STATUS record."""

    DAEMON = 1
    NODE = 2
    UNSEEN = 3


class ChangeCounts(NamedTuple):
    """A membership change of a lockspace. `sequence` 0 means that there is none."""

    members: int = 0
    joined: int = 0
    removed: int = 0
    failed: int = 0
    condition: int = 0
    messages: int = 0
    sequence: int = 0


@frozen
class ToolRequest:
    """A request's header. `body` is the number of bytes that follow it."""

    command: int
    option: int = 0
    data: int = 0
    name: str = ""
    body: int = 0


def parse(header: bytes) -> ToolRequest:
    """Parse a request header.

    Raises:
        BadMessage: the magic, version or length is invalid.
    """
    magic, version, command, option, length, data, _, _, name = HEADER.unpack(header)
    if magic != MAGIC or version >> 16 != VERSION >> 16:
        raise BadMessage("it is not a libdlmcontrol version 1 request")
    if not 0 <= length - HEADER.size <= MAX_BODY:
        raise BadMessage(f"invalid request length of {length} bytes")
    return ToolRequest(command, option, data, to_text(name.partition(b"\0")[0]), length - HEADER.size)


def reply(request: ToolRequest, result: int, body: bytes = b"") -> bytes:
    """Encode a reply. The result is a count or a negative errno."""
    length = HEADER.size + len(body)
    return HEADER.pack(MAGIC, VERSION, request.command, 0, length, result, 0, 0, to_bytes(request.name)) + body


def refusal(request: ToolRequest, errno: int) -> bytes:
    """Encode an error reply. `dlm_tool run` ignores the result and reads only the flags of its check."""
    return reply(request, -errno, _RUN_FAILED if request.command == _RUN_CHECK else b"")


def lockspace(name: str, number: int, flags: int, last: ChangeCounts, under_way: ChangeCounts) -> bytes:
    """Encode a lockspace record."""
    return _LOCKSPACE.pack(*last, last.sequence, *under_way, under_way.sequence, flags, number, to_bytes(name)[:64])


def member(node: int, *, alive: bool, started: bool, unfenced: bool) -> bytes:
    """Encode the record of a node in a lockspace."""
    return _MEMBER.pack(node, alive | started << 1 | unfenced << 3)


def status(kind: StatusKind, node: int, fields: Mapping[str, int | str]) -> bytes:
    """Encode a STATUS record. Field order matters: the library takes the first key that contains the wanted name."""
    pairs = (f"{key}={value if isinstance(value, str) else int(value)} " for key, value in fields.items())
    text = "".join(pairs).encode() + b"\0"
    return _STATUS.pack(kind, node, len(text)) + text
