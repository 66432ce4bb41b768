"""The words for growing a volume: texts as in a record, on the socket of ocfs2_grow and on a channel of their own.

    REFRESH volume size lockspace group               ocfs2_grow to its daemon, which answers with a STATUS
    1 REFRESH serial volume size lockspace group      that daemon to all
    1 REFRESHED node pid serial problem               each daemon to all; `problem` is empty where there was none

The 1 is the version. A request names a logical volume by its UUID alone: no word of it gets into a command line.
"""

import re
from collections.abc import Callable, Mapping
from typing import Final

from protocol.framing import BadMessage, human, number, read, shown, spell, to_bytes, to_text
from protocol.frozen import frozen

SOCKET: Final = "grow.sock"
"""In the run directory."""
CHANNEL: Final = "ocfs2_controld.grow"
SECONDS: Final = 120
"""For all nodes to answer."""
VOLUME: Final = re.compile(r"LVM-[0-9A-Za-z!#]{64}")
VERSION: Final = 1
_VERSION: Final = b"%d " % VERSION
_TOP: Final = 2**64 - 1


@frozen
class Refresh:
    """Each node that has this logical volume active shall read it anew.

    Attributes:
        volume: its UUID in the device mapper.
        size: bytes that it must have afterwards, at least.
        lockspace: that of the filesystem on it.
        group: the lockspace of its volume group.
    """

    volume: str
    size: int
    lockspace: str
    group: str

    @property
    def words(self) -> tuple[str, ...]:
        """Its arguments."""
        return (self.volume, str(self.size), self.lockspace, self.group)


@frozen
class RefreshAsked:
    """A request on the channel, with its sender's number for it."""

    serial: int
    refresh: Refresh


@frozen
class Refreshed:
    """The answer to the request `serial` of the daemon `node`, `pid`."""

    node: int
    pid: int
    serial: int
    problem: str


def _refresh(volume: str, size: str, lockspace: str, group: str) -> Refresh:
    if not VOLUME.fullmatch(volume):
        raise BadMessage(f"{shown(to_bytes(volume))} is no UUID of a logical volume")
    return Refresh(volume, number(size, "the size", _TOP), lockspace, group)


def _asked(serial: str, *rest: str) -> RefreshAsked:
    return RefreshAsked(number(serial, "the serial", _TOP), _refresh(*rest))


def _answered(node: str, pid: str, serial: str, problem: str) -> Refreshed:
    asker = number(node, "the node", _TOP), number(pid, "the pid", _TOP)
    return Refreshed(*asker, number(serial, "the serial", _TOP), problem)


_FORMS: Final[Mapping[bytes, tuple[int, Callable[..., RefreshAsked | Refreshed]]]] = {
    b"REFRESH": (5, _asked),
    b"REFRESHED": (4, _answered),
}


def parse_request(text: bytes) -> Refresh:
    """What ocfs2_grow says. Raises BadMessage."""
    request = read(text, {b"REFRESH": (4, _refresh)})
    if request is None:
        raise BadMessage(f"{shown(text)} is no REFRESH")
    return request


def parse(payload: bytes) -> RefreshAsked | Refreshed:
    """What a daemon says. Raises BadMessage."""
    word = read(payload[len(_VERSION) :], _FORMS) if payload.startswith(_VERSION) else None
    if word is None:
        raise BadMessage(f"{shown(payload)} is no word of version 1")
    return word


def text(word: Refresh | RefreshAsked | Refreshed) -> bytes:
    """A word as it travels."""
    match word:
        case Refresh():
            return spell("REFRESH", *word.words)
        case RefreshAsked(serial, refresh):
            return _VERSION + spell("REFRESH", str(serial), *refresh.words)
        case Refreshed(node, pid, serial, problem):
            return _VERSION + spell("REFRESHED", str(node), str(pid), str(serial), to_text(human(problem)))
