"""Value types of the fs/dlm model. model.py combines them and has the rules."""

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
MIN_VALUES: Final = {
    "tcp_port": 1,
    "buffer_size": 4096,
    "rsbtbl_size": 1,
    "recover_timer": 1,
    "toss_secs": 1,
    "scan_secs": 1,
}
MAX_VALUES: Final = {"protocol": 1}
UNSET: Final = -1
"""The nodeid of a comms or member entry before it is written."""

AF_INET: Final = 2
AF_INET6: Final = 10


def same_address(one: bytes, other: bytes) -> bool:
    """Compare two sockaddrs as the kernel does, using only the address family of the first."""
    parts = {AF_INET: slice(4, 8), AF_INET6: slice(8, 24)}.get(struct.unpack_from("=H", one)[0])
    return parts is not None and (one[2:4], one[parts]) == (other[2:4], other[parts])


class Fate(Enum):
    """What really happened to the boot of the node that a member entry refers to."""

    WELL = "well"
    LOST = "lost"
    FENCED = "fenced"


class Monitor(Enum):
    """State of /dev/dlm-monitor."""

    UNUSED = "never opened"
    """The kernel assumes an old daemon that does not use the device, and treats it as always present."""
    HELD = "held"
    CLOSED = "closed"


@frozen
class Comm:
    """An entry in comms/.

    Attributes:
        addresses: the sockaddrs as written.
    """

    number: int = UNSET
    addresses: tuple[bytes, ...] = ()
    local: int = 0
    mark: int = 0


@frozen
class Link:
    """A member entry in spaces/LOCKSPACE/nodes/; also the lockspace member that a START creates from it.

    Attributes:
        new: no START has read it yet.
        known: the comms entry that existed when nodeid was written still exists. If so, a removed member has left
            cleanly; if not, it has failed.
        fate: what happened to the boot that it refers to.
        release_recover: the attribute of that name.
    """

    number: int = UNSET
    weight: int = 1
    new: bool = True
    known: bool = False
    fate: Fate = Fate.WELL
    release_recover: int = 0


@frozen
class SlotTable:
    """The members' slots, which are the numbers of their GFS2 journals.

    Attributes:
        assigned: the members that have got one.
        erased: a recovery has erased them all, and none has agreed on them since.
        status: recover_status while a recovery has not agreed on them yet; None at other times.
    """

    assigned: frozenset[int] = frozenset()
    erased: bool = False
    status: int | None = None


@frozen
class Space:
    """A lockspace in /sys/kernel/dlm/.

    Attributes:
        running: locks are granted.
        members: the member entries that the last START read.
        waits: the uevent that is waiting for event_done.
        joined: its creator's join has completed.
        ending: its last uevent was answered, and the kernel is tearing it down.
        spare: an event_done result written with no uevent pending; the next uevent consumes it.
        result: the last event_done result.
        users: number of programs using it.
        stack: the volume's cluster stack, if a mount created it.
        gfs2: it belongs to a GFS2 volume, as on Linux 7.0. Only then do its member entries have release_recover here.
        withdrawn: its leave asks the other members for recovery.
        to_replay: the nodes whose member entries were removed with release_recover set.
        slots: only where the caller takes recovery through its steps. The sandbox does not store it.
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
    slots: SlotTable | None = None
