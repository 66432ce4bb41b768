"""The callbacks of corosync's libraries as plain values, one class per callback."""

from typing import Final, TypeAlias

from libo2cb.engine.port import ChannelMember
from protocol.frozen import frozen
from protocol.identity import Ring

SHUTDOWN_REQUEST: Final = 0

Value: TypeAlias = int | float | str | bytes
"""A cmap value; strings are decoded as UTF-8 with surrogateescape."""


@frozen
class Message:
    """A CPG message."""

    sender: ChannelMember
    payload: bytes


@frozen
class Confchg:
    """A CPG membership change: all members, and (member, reason) for those that left and joined."""

    members: tuple[ChannelMember, ...]
    left: tuple[tuple[ChannelMember, int], ...]
    joined: tuple[tuple[ChannelMember, int], ...]


@frozen
class TotemConfchg:
    """The ring that carries the CPG group changed."""

    ring: Ring
    nodes: tuple[int, ...]


@frozen
class NodeList:
    """The first quorum callback: a ring's members, and the nodes that joined and left since the previous ring."""

    ring: Ring
    members: tuple[int, ...]
    joined: tuple[int, ...]
    left: tuple[int, ...]


@frozen
class Quorate:
    """The second quorum callback: whether a ring has quorum."""

    ring: Ring
    quorate: bool


@frozen
class KeyChanged:
    """A tracked key of cmap was added, changed or deleted."""

    key: str


@frozen
class Shutdown:
    """corosync asks whether it may shut down. Flags other than SHUTDOWN_REQUEST only announce a shutdown."""

    flags: int
