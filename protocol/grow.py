"""The messages for growing a volume. They are record texts, sent on ocfs2_grow's socket and a dedicated CPG group.

    REFRESH volume size lockspace group               ocfs2_grow to the local daemon, which replies with a STATUS
    1 REFRESH serial volume size lockspace group      that daemon to all
    MEASURE uuid size lockspace identifiers           the same two for any other device
    1 MEASURE serial uuid size lockspace identifiers
    1 REFRESHED node pid serial problem               each daemon to all; `problem` is empty on success

The 1 is the version. A request names a logical volume only by its UUID, and no part of it reaches a command line.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final

from protocol.framing import BadMessage, human, join_words, number, read, shown, to_bytes, to_text
from protocol.frozen import frozen

SOCKET: Final = "grow.sock"
"""Relative to the run directory."""
CHANNEL: Final = "ocfs2_controld.grow"
SECONDS: Final = 120
"""Timeout for all nodes to reply."""
VOLUME: Final = re.compile(r"LVM-[0-9A-Za-z!#]{64}")
MAX_IDENTIFIERS: Final = 3
"""More would not fit a record."""
VERSION: Final = 1
_VERSION: Final = b"%d " % VERSION
_TOP: Final = 2**64 - 1


@frozen
class Refresh:
    """Asks each node on which this logical volume is active to refresh it.

    Attributes:
        volume: its device-mapper UUID.
        size: its minimum size afterwards, in bytes.
        lockspace: the lockspace of the filesystem on it.
        group: the lockspace of its volume group.
    """

    volume: str
    size: int
    lockspace: str
    group: str

    @property
    def words(self) -> tuple[str, ...]:
        """The message's arguments."""
        return (self.volume, str(self.size), self.lockspace, self.group)


@frozen
class Measure:
    """Asks each node that has a device with this filesystem whether that is large enough.

    Attributes:
        uuid: of the filesystem, as 32 upper-case hexadecimal digits.
        size: the device's minimum size, in bytes.
        lockspace: of the filesystem.
        identifiers: of the disk, to tell it from a copy.
    """

    uuid: str
    size: int
    lockspace: str
    identifiers: tuple[str, ...] = ()

    @property
    def words(self) -> tuple[str, ...]:
        """The message's arguments."""
        return (self.uuid, str(self.size), self.lockspace, ",".join(self.identifiers[:MAX_IDENTIFIERS]))


@frozen
class RefreshAsked:
    """A request sent to the CPG group, with the sender's serial number."""

    serial: int
    refresh: Refresh | Measure


@frozen
class Refreshed:
    """The reply to request `serial` of the daemon identified by `node` and `pid`."""

    node: int
    pid: int
    serial: int
    problem: str


def _refresh(volume: str, size: str, lockspace: str, group: str) -> Refresh:
    if not VOLUME.fullmatch(volume):
        raise BadMessage(f"{shown(to_bytes(volume))} is not the UUID of a logical volume")
    return Refresh(volume, number(size, "the size", _TOP), lockspace, group)


def _asked(serial: str, *rest: str) -> RefreshAsked:
    return RefreshAsked(number(serial, "the serial", _TOP), _refresh(*rest))


def _measure(uuid: str, size: str, lockspace: str, identifiers: str) -> Measure:
    return Measure(uuid, number(size, "the size", _TOP), lockspace, tuple(filter(None, identifiers.split(","))))


def _measure_asked(serial: str, *rest: str) -> RefreshAsked:
    return RefreshAsked(number(serial, "the serial", _TOP), _measure(*rest))


def _answered(node: str, pid: str, serial: str, problem: str) -> Refreshed:
    asker = number(node, "the node", _TOP), number(pid, "the pid", _TOP)
    return Refreshed(*asker, number(serial, "the serial", _TOP), problem)


_FORMS: Final[Mapping[bytes, tuple[int, Callable[..., RefreshAsked | Refreshed]]]] = {
    b"REFRESH": (5, _asked),
    b"MEASURE": (5, _measure_asked),
    b"REFRESHED": (4, _answered),
}


_REQUESTS: Final[Mapping[bytes, tuple[int, Callable[..., Refresh | Measure]]]] = {
    b"REFRESH": (4, _refresh),
    b"MEASURE": (4, _measure),
}


def parse_request(text: bytes) -> Refresh | Measure:
    """Parse a request from ocfs2_grow. Raises BadMessage."""
    request = read(text, _REQUESTS)
    if request is None:
        raise BadMessage(f"{shown(text)} is not a REFRESH request")
    return request


def parse(payload: bytes) -> RefreshAsked | Refreshed:
    """Parse a message from a daemon. Raises BadMessage."""
    word = read(payload[len(_VERSION) :], _FORMS) if payload.startswith(_VERSION) else None
    if word is None:
        raise BadMessage(f"{shown(payload)} is not a version 1 message")
    return word


def text(word: Refresh | Measure | RefreshAsked | Refreshed) -> bytes:
    """Encode a message."""
    match word:
        case Refresh():
            return join_words("REFRESH", *word.words)
        case Measure():
            return join_words("MEASURE", *word.words)
        case RefreshAsked(serial, Measure() as measure):
            return _VERSION + join_words("MEASURE", str(serial), *measure.words)
        case RefreshAsked(serial, refresh):
            return _VERSION + join_words("REFRESH", str(serial), *refresh.words)
        case Refreshed(node, pid, serial, problem):
            return _VERSION + join_words("REFRESHED", str(node), str(pid), str(serial), to_text(human(problem)))
