"""What a fs/dlm of one node is made of. model.py has the whole, and its rules."""

import struct
from enum import Enum
from typing import Final

from libo2cb.kernel.dlm.port import Waits
from protocol.frozen import FrozenMap, frozen

SETTINGS: Final[FrozenMap[str, int]] = FrozenMap(
    {
        "tcp_port": 21064,
        "buffer_size": 4096,
        "rsbtbl_size": 1024,
        "recover_timer": 5,
        "toss_secs": 10,
        "scan_secs": 5,
        "log_debug": 0,
        "log_info": 1,
        "protocol": 0,
        "mark": 0,
        "new_rsb_count": 128,
        "recover_callbacks": 0,
    }
)
LEAST: Final = {
    "tcp_port": 1,
    "buffer_size": 4096,
    "rsbtbl_size": 1,
    "recover_timer": 1,
    "toss_secs": 1,
    "scan_secs": 1,
}
MOST: Final = {"protocol": 1}
UNSET: Final = -1
"""What the number of a node or link reads before it is written."""

AF_INET: Final = 2
AF_INET6: Final = 10


def same_address(one: bytes, other: bytes) -> bool:
    """Whether the kernel takes one sockaddr for the other: it looks at the family of the first, and at that alone."""
    parts = {AF_INET: slice(4, 8), AF_INET6: slice(8, 24)}.get(struct.unpack_from("=H", one)[0])
    return parts is not None and (one[2:4], one[parts]) == (other[2:4], other[parts])


class Fate(Enum):
    """What the world knows of the life of a node that was linked."""

    WELL = "well"
    LOST = "lost"
    FENCED = "fenced"


class Monitor(Enum):
    """/dev/dlm-monitor."""

    UNUSED = "never opened"
    """The kernel takes the daemon for an old one, and any for present."""
    HELD = "held"
    CLOSED = "closed"


@frozen
class Comm:
    """An entry in comms/.

    Attributes:
        number: attribute nodeid.
        addresses: as they were written.
        local: attribute local.
        mark: attribute mark.
    """

    number: int = UNSET
    addresses: tuple[bytes, ...] = ()
    local: int = 0
    mark: int = 0


@frozen
class Link:
    """An entry in spaces/LOCKSPACE/nodes/, and what a START makes of it: a member.

    Attributes:
        number: attribute nodeid.
        weight: attribute weight.
        new: no START has read it yet.
        known: the node's entry in comms/ is still the one that stood when the number was written. A member that goes
            without it has failed; one that goes with it has left.
        fate: of the life that was linked.
        release_recover: the attribute of that name.
    """

    number: int = UNSET
    weight: int = 1
    new: bool = True
    known: bool = False
    fate: Fate = Fate.WELL
    release_recover: int = 0


@frozen
class Space:
    """A lockspace, in /sys/kernel/dlm/.

    Attributes:
        id: attribute id.
        nodir: attribute nodir.
        running: locks are granted.
        members: the links that the last START has read.
        waits: the event that waits for an answer.
        joined: whoever made it has got it.
        ending: its last event was answered, and the kernel takes it down.
        spare: an answer that nobody waited for; the next event takes it.
        result: the last answer.
        users: how many programs have it.
        stack: label of the volume, for one that a mount has made.
        gfs2: it is a GFS2 volume's, as on Linux 7.0. Only such a lockspace's links have release_recover here.
        withdrawn: its leave asks the other members for recovery.
        to_replay: the nodes that were unlinked with release_recover set.
    """

    id: int = 0
    nodir: int = 0
    running: bool = False
    members: tuple[Link, ...] = ()
    waits: Waits | None = None
    joined: bool = False
    ending: bool = False
    spare: int | None = None
    result: int = 0
    users: int = 1
    stack: str = ""
    gfs2: bool = False
    withdrawn: bool = False
    to_replay: tuple[int, ...] = ()
