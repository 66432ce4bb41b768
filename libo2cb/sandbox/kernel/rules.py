"""Pure validation rules of configfs's cluster tree for the sandbox, with the kernel's exact errnos.

They were measured on a real kernel, on which tests/kernel also runs. A rejected call raises OSError.

Paths are tuples of names relative to the cluster root:

    (C,)  (C, "node")  (C, "node", N)  (C, "node", N, attribute)
    (C, "heartbeat")  (C, "heartbeat", R)  (C, "heartbeat", R, attribute or link)
"""

import errno
import os
import re
from enum import Enum

from protocol.frozen import frozen

NODE_NAME_BYTES = 64
REGION_NAME_BYTES = 32
NODE_NUMBERS = 255
PORT_BEYOND = 0xFFFF
UNSIGNED_BEYOND = 0xFFFFFFFF
UNSIGNED_LONG_BEYOND = 2**64
MAX_OCTET = 255
MIN_DEAD_THRESHOLD = 2
MIN_BLOCK = 512
MAX_BLOCK = 4096
VALUE_BYTES = 4095
"""Longer values are truncated to fit a page, as in configfs."""

NODE_DEFAULTS = {"num": b"0\n", "ipv4_address": b"0.0.0.0\n", "ipv4_port": b"0\n", "local": b"0\n"}
REGION_DEFAULTS = {"block_bytes": b"0\n", "start_block": b"0\n", "blocks": b"0\n", "dev": b"", "pid": b""}
CLUSTER_DEFAULTS = {
    "idle_timeout_ms": b"30000\n",
    "keepalive_delay_ms": b"2000\n",
    "reconnect_delay_ms": b"2000\n",
    "fence_method": b"reset\n",
}
HEARTBEAT_DEFAULTS = {"dead_threshold": b"31\n", "mode": b"local\n"}


class Place(Enum):
    """The kind of object that a path names, judged only by its position in the tree."""

    ROOT = "the tree itself"
    CLUSTER = "a cluster"
    GROUP = "node/ or heartbeat/"
    NODE = "a node"
    REGION = "a region"
    NODE_ATTRIBUTE = "an attribute of a node"
    IN_REGION = "a link in a region, or an attribute of it"
    ELSEWHERE = "an attribute of a cluster or of heartbeat/, or nothing"


def place(path: tuple[str, ...]) -> Place:
    """Classify a path."""
    match path:
        case ():
            return Place.ROOT
        case (_,):
            return Place.CLUSTER
        case (_, "node" | "heartbeat"):
            return Place.GROUP
        case (_, "node", _):
            return Place.NODE
        case (_, "heartbeat", name) if name not in HEARTBEAT_DEFAULTS:
            return Place.REGION
        case (_, "node", _, _):
            return Place.NODE_ATTRIBUTE
        case (_, "heartbeat", _, _):
            return Place.IN_REGION
        case _:
            return Place.ELSEWHERE


def refuse(code: int) -> OSError:
    """Return an OSError for this errno."""
    return OSError(code, os.strerror(code))


def may_mkdir(path: tuple[str, ...], clusters: int) -> None:
    """Raise OSError unless a directory may be created at this unused path. `clusters` counts the existing clusters."""
    size = len(os.fsencode(path[-1])) if path else 0
    match place(path):
        case Place.CLUSTER:
            if clusters:
                raise refuse(errno.ENOSPC)
        case Place.NODE:
            if size > NODE_NAME_BYTES:
                raise refuse(errno.ENAMETOOLONG)
        case Place.REGION:
            if size > REGION_NAME_BYTES:
                raise refuse(errno.ENAMETOOLONG)
        case _:
            raise refuse(errno.EPERM)


@frozen
class NodeState:
    """The attributes of a node. None means never written, which reads as 0."""

    number: int | None = None
    address: str | None = None
    port: int | None = None
    local: bool = False


@frozen
class Host:
    """The context that a node's attributes are checked against.

    Attributes:
        others: the other nodes of the cluster.
        addresses: this host's addresses; None allows any.
    """

    others: tuple[NodeState, ...] = ()
    addresses: frozenset[str] | None = None


def number(text: bytes, base: int = 0) -> int:
    """Parse a number as most attributes do: overflow wraps around, and an empty line is 0."""
    return _number(text.split(b"\0", 1)[0], base) % UNSIGNED_LONG_BEYOND


def strict_number(text: bytes) -> int:
    """Parse a number as start_block does: a leading + is allowed; empty input and overflow are errors."""
    text = text.split(b"\0", 1)[0].removesuffix(b"\n").removeprefix(b"+")
    wanted = _number(text, 0)
    if not text or b"\n" in text or wanted >= UNSIGNED_LONG_BEYOND:
        raise refuse(errno.EINVAL)
    return wanted


def _number(text: bytes, base: int) -> int:
    """Parse a decimal, hexadecimal or octal number up to a newline, with no other characters around it."""
    if base:
        pattern = rb"()([0-9]*)"
    elif re.match(rb"0[xX][0-9a-fA-F]", text):
        pattern, base = rb"(0[xX])([0-9a-fA-F]+)", 16
    elif text.startswith(b"0"):
        pattern, base = rb"()([0-7]+)", 8
    else:
        pattern, base = rb"()([0-9]*)", 10
    found = re.match(pattern, text)
    if not found or text[found.end() :][:1] not in {b"", b"\n"}:
        raise refuse(errno.EINVAL)
    return int(found[2] or b"0", base)


def address(text: bytes) -> str:
    """Parse an IPv4 address as the kernel does: four numbers of up to three digits, ignoring whatever follows."""
    found = re.match(rb"\s*([0-9]{1,3})\.\s*([0-9]{1,3})\.\s*([0-9]{1,3})\.\s*([0-9]{1,3})", text)
    if not found:
        raise refuse(errno.EINVAL)
    octets = [int(octet) for octet in found.groups()]
    if max(octets) > MAX_OCTET:
        raise refuse(errno.ERANGE)
    return ".".join(str(octet) for octet in octets)


def write_node(attribute: str, value: bytes, own: NodeState, host: Host) -> bytes:
    """Validate a write to a node attribute, and return the new content.

    Raises:
        OSError: EINVAL, ERANGE, EEXIST, EBUSY or EADDRNOTAVAIL.
    """
    match attribute:
        case "num":
            return b"%d\n" % _node_number(value, own, host)
        case "ipv4_port":
            port = number(value)
            if port == 0:
                raise refuse(errno.EINVAL)
            if port >= PORT_BEYOND:
                raise refuse(errno.ERANGE)
            if own.port is not None:
                raise refuse(errno.EBUSY)
            return b"%d\n" % port
        case "ipv4_address":
            wanted = address(value)
            # The kernel indexes nodes by address without the port, so two nodes cannot share an address.
            if any(node.address == wanted for node in (own, *host.others)):
                raise refuse(errno.EEXIST)
            if own.address is not None:
                raise refuse(errno.EBUSY)
            return wanted.encode() + b"\n"
        case _:
            return b"%d\n" % _node_local(value, own, host)


def _node_number(value: bytes, own: NodeState, host: Host) -> int:
    wanted = number(value)
    if wanted >= NODE_NUMBERS:
        raise refuse(errno.ERANGE)
    if own.address is None or own.port is None:
        raise refuse(errno.EINVAL)
    if any(node.number == wanted for node in (own, *host.others)):
        raise refuse(errno.EEXIST)
    if own.number is not None:
        raise refuse(errno.EBUSY)
    return wanted


def _node_local(value: bytes, own: NodeState, host: Host) -> bool:
    wanted = number(value) != 0
    if own.address is None or own.port is None or own.number is None:
        raise refuse(errno.EINVAL)
    if wanted and any(node.local for node in host.others):
        raise refuse(errno.EBUSY)
    if wanted and not own.local and host.addresses is not None and own.address not in host.addresses:
        raise refuse(errno.EADDRNOTAVAIL)
    return wanted


def write_cluster(attribute: str, value: bytes, now: dict[str, bytes]) -> bytes:
    """Validate a write to a cluster attribute, and return the new content. `now` has all current attributes."""
    if attribute == "fence_method":
        if value.lower() not in {b"reset\n", b"panic\n"}:
            raise refuse(errno.EINVAL)
        return value.lower()
    wanted = number(value)
    if wanted == 0:
        raise refuse(errno.EINVAL)
    if wanted >= UNSIGNED_BEYOND:
        raise refuse(errno.ERANGE)
    if attribute == "idle_timeout_ms" and wanted <= int(now["keepalive_delay_ms"]):
        raise refuse(errno.EINVAL)
    if attribute == "keepalive_delay_ms" and wanted >= int(now["idle_timeout_ms"]):
        raise refuse(errno.EINVAL)
    return b"%d\n" % wanted


def write_heartbeat(attribute: str, value: bytes, now: bytes, *, regions: bool = False) -> bytes:
    """Validate a write to an attribute of heartbeat/, and return the new content.

    Writes are silently ignored once regions exist, and so is a dead_threshold that is too small.
    """
    if attribute == "mode":
        mode = value.removesuffix(b"\n").lower()
        if mode not in {b"local", b"global"}:
            raise refuse(errno.EINVAL)
        return now if regions else mode + b"\n"
    threshold = number(value, 10) % 2**32
    return now if regions or threshold <= MIN_DEAD_THRESHOLD else b"%d\n" % threshold


def write_region(attribute: str, value: bytes) -> bytes:
    """Validate a write to a region attribute and return the new content. With no disk heartbeat, dev always fails."""
    match attribute:
        case "pid":
            raise refuse(errno.EACCES)
        case "start_block":
            return b"%d\n" % strict_number(value)
        case "block_bytes":
            wanted = number(value)
            if not MIN_BLOCK <= wanted <= MAX_BLOCK:
                raise refuse(errno.ERANGE)
            if wanted.bit_count() != 1:
                raise refuse(errno.EINVAL)
        case "blocks":
            wanted = number(value)
            if not 1 <= wanted <= NODE_NUMBERS:
                raise refuse(errno.ERANGE)
        case _:
            raise refuse(errno.EINVAL)
    return b"%d\n" % wanted
