"""Finds out whether this node's GFS2 volumes are recovering, and when they have last replayed a journal.

sysfs shows a recovery. Only the kernel's log shows whether a journal was dirty. Where a part of the log is lost, a
replay is assumed at the end of that part, if there can have been one. GFS2 replays during its mount, and after another
member has failed. Older kernels also do so when another member withdraws, which shows neither in sysfs nor in
the DLM. But that node has to leave before it can mount again, so such a gap counts only once a member has left.
"""

import re
from collections.abc import Iterable, Sequence
from typing import Final

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.dlm.calls import GFS2, Calls, StampedLine
from libo2cb.kernel.dlm.port import Journals
from libo2cb.kernel.log_prefixes import DLM, GFS2_JOINED
from protocol.frozen import frozen, replace

_JOURNAL: Final = re.compile(rf"{GFS2_JOINED}jid=(?P<journal>\d+): (?P<what>Replaying journal|Journal replayed|Failed)")
_JOIN: Final = re.compile(rf"{DLM}joining the lockspace group")
_REPLAYS_NOTHING: Final = re.compile(r"^(?:Spectator|Withdrawn): +1$", re.MULTILINE)
_HAS_MOUNTED: Final = re.compile(r"^Journal Checked: +1$", re.MULTILINE)
_OLD_WITHDRAW: Final = "Remote Withdraw:"


@frozen
class Replays:
    """What is known of the replays on one volume.

    Attributes:
        running: the journals that are being replayed.
        ended_at: when the last replay ended; None if there was none.
        at_rest: the mount, and the recovery from the last failure, are known to have ended.
        gap_at: when a part of the log was last lost at rest.
    """

    running: frozenset[str] = frozenset()
    ended_at: float | None = None
    at_rest: bool = False
    gap_at: float | None = None


class JournalWatch:
    """Follows the lockspaces of GFS2. The methods under "sysfs" do I/O; the others need the caller's lock.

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

    def unlinked(self, lockspace: str, *, failed: bool, may_have_withdrawn: bool) -> None:
        """Note the removal of a member. The last argument is the result of `hides_withdraws`."""
        if (replays := self.known.get(name := _gfs2_name(lockspace))) is None:
            return
        if may_have_withdrawn and replays.gap_at is not None:
            replays = replace(replays, ended_at=max(replays.gap_at, replays.ended_at or 0.0), gap_at=None)
        self.known[name] = replace(replays, at_rest=False) if failed else replays

    def busy(self) -> list[str]:
        """The lockspaces that are not known to be at rest."""
        return [name for name, replays in self.known.items() if not replays.at_rest]

    def came_to_rest(self, lockspace: str) -> None:
        """Note that `is_at_rest` was true. The log must have been read since, and no member may have been removed."""
        if (name := _gfs2_name(lockspace)) in self.known:
            self.known[name] = replace(self.known[name], at_rest=True)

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
        for name, replays in self.known.items():
            if replays.at_rest and not replays.running:
                self.known[name] = replace(replays, gap_at=at)
            else:
                self.known[name] = replace(replays, running=frozenset(), ended_at=at)

    def _read(self, line: str, at: float) -> None:
        found = _JOURNAL.match(line) or _JOIN.match(line)
        if found is None or (name := _gfs2_name(found["name"])) not in self.known:
            return
        before = self.known[name]
        if found.re is _JOIN:
            self.known[name] = Replays()
        elif found["what"] == "Replaying journal":
            self.known[name] = replace(before, running=before.running | {found["journal"]})
        else:
            self.known[name] = replace(before, running=before.running - {found["journal"]}, ended_at=at)

    def journals(self, lockspace: str, now: float, *, recovering: bool) -> Journals:
        """Combine the result of `is_recovering` with the log, which has to be read after that call."""
        replays = self.known.get(_gfs2_name(lockspace), Replays())
        ago = None if replays.ended_at is None else now - replays.ended_at
        return Journals(recovering, bool(replays.running), ago)

    # sysfs.

    def is_recovering(self, lockspace: str) -> bool:
        """Whether GFS2 may be about to replay a journal here. That is assumed if sysfs cannot be read."""
        try:
            return any(map(self._is_recovering, self._tables(lockspace)))
        except KernelRefusal:
            return True

    def is_at_rest(self, lockspace: str) -> bool:
        """Whether GFS2 has mounted and is not recovering. Any mount may replay its own journal, not only the first."""
        status = self._status(lockspace)
        has_mounted = _HAS_MOUNTED.search(status) or _REPLAYS_NOTHING.search(status)
        return bool(has_mounted) and not self.is_recovering(lockspace)

    def hides_withdraws(self, lockspace: str) -> bool:
        """Whether this kernel replays the journal of a member that withdraws, and lets it leave as if unmounted."""
        status = self._status(lockspace)
        return not status or _OLD_WITHDRAW in status

    def _tables(self, lockspace: str) -> list[str]:
        name = _gfs2_name(lockspace)
        return [it for it in self._calls.directories(*GFS2) if _gfs2_name(it.partition(":")[2]) == name]

    def _status(self, lockspace: str) -> str:
        """GFS2's file of that name; empty if it cannot be read."""
        try:
            return "\n".join(self._calls.read(*GFS2, table, "status") for table in self._tables(lockspace))
        except KernelRefusal:
            return ""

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
