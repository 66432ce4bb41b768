"""Finds out whether this node's GFS2 volumes are recovering, and when they have last replayed a journal.

sysfs shows a recovery. Only the kernel's log shows whether a journal was dirty. Where a part of the log is lost, a
replay is assumed at the end of that part.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.calls import GFS2, Calls, StampedLine
from libo2cb.kernel.dlm.port import Journals
from protocol.frozen import frozen

_JOURNAL: Final = re.compile(
    r"gfs2: fsid=[^:]*:(?P<name>.*)\.\d+: jid=(?P<journal>\d+): (?P<what>Replaying journal|Journal replayed|Failed)"
)
_JOIN: Final = re.compile(r"dlm: (?P<name>.*): joining the lockspace group")
_REPLAYS_NOTHING: Final = re.compile(r"^(?:Spectator|Withdrawn): +1$", re.MULTILINE)


@frozen
class Replays:
    """The journals of one volume that are being replayed, and when the last replay ended; None if there was none."""

    running: frozenset[str] = frozenset()
    ended_at: float | None = None


class JournalWatch:
    """Follows the lockspaces of GFS2. Only `is_recovering` does I/O; the other methods need the caller's lock.

    Args:
        inherited: those that were there before this daemon.

    Attributes:
        known: by the name that GFS2 uses for each.
    """

    def __init__(self, calls: Calls, inherited: Iterable[str] = ()) -> None:
        self._calls = calls
        self.known = {_gfs2_name(each): Replays() for each in inherited}
        self._has_missed_lines = bool(self.known)

    def created(self, lockspace: str) -> None:
        """Follow a new lockspace of GFS2."""
        self.known[_gfs2_name(lockspace)] = Replays()

    def ended(self, lockspace: str) -> None:
        """Forget a lockspace."""
        self.known.pop(_gfs2_name(lockspace), None)

    def logged(self, lines: Sequence[str], now: float, *, whole: bool = True) -> None:
        """Take in the kernel's new messages. `whole` says that none before or among them was lost.

        The log's clock drifts away from ours. So the newest line counts as written now, and dates the others.
        """
        if not self.known:
            return
        times = [now - max(0.0, _stamp(lines[-1]) - _stamp(line)) for line in lines]
        if self._has_missed_lines:
            self._has_missed_lines = False
            self._assume_replays(times[0] if times else now)
        for line, at in zip(lines, times, strict=True):
            self._read(line, at)
        if not whole:
            self._assume_replays(now)

    def _assume_replays(self, at: float) -> None:
        self.known = dict.fromkeys(self.known, Replays(ended_at=at))

    def _read(self, line: str, at: float) -> None:
        found = _JOURNAL.match(line) or _JOIN.match(line)
        if found is None or (name := _gfs2_name(found["name"])) not in self.known:
            return
        before = self.known[name]
        if found.re is _JOIN:
            self.known[name] = Replays()
        elif found["what"] == "Replaying journal":
            self.known[name] = Replays(before.running | {found["journal"]}, before.ended_at)
        else:
            self.known[name] = Replays(before.running - {found["journal"]}, at)

    def journals(self, lockspace: str, now: float, *, recovering: bool) -> Journals:
        """Combine the result of `is_recovering` with the log, which has to be read after that call."""
        replays = self.known.get(_gfs2_name(lockspace), Replays())
        ago = None if replays.ended_at is None else now - replays.ended_at
        return Journals(recovering, bool(replays.running), ago)

    def is_recovering(self, lockspace: str) -> bool:
        """Whether GFS2 may be about to replay a journal here. That is assumed if sysfs cannot be read."""
        name = _gfs2_name(lockspace)
        try:
            tables = (it for it in self._calls.directories(*GFS2) if _gfs2_name(it.partition(":")[2]) == name)
            return any(map(self._is_recovering, tables))
        except KernelRefusal:
            return True

    def _is_recovering(self, table: str) -> bool:
        def read(name: str) -> str:
            return self._calls.read(*GFS2, table, "lock_module", name)

        # A spectator stays blocked until another node mounts and replays, so it must not keep that node out.
        if _REPLAYS_NOTHING.search(self._calls.read(*GFS2, table, "status")):
            return False
        if read("first") == "1" and read("first_done") == "0":
            return read("proto_name") != "lock_nolock"  # safe only in this order: see gfs2_sysfs.is_lockless
        return read("block") != "0"


def _gfs2_name(lockspace: str) -> str:
    """The DLM's log, its sysfs and GFS2 each write a slash in their own way."""
    return lockspace.replace("/", "_").replace("!", "_")


def _stamp(line: str) -> float:
    return line.seconds if isinstance(line, StampedLine) else 0.0
