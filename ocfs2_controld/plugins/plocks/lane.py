"""The fast path for a file through which nodes follow each other, as in CTDB's ping_pong. No I/O.

A process that locks the next range before it unlocks the last needs a hand-over for every lock. The wait queue would
spend most of that on questions that do not arise: there is one local waiter at most, and each remote one wants exactly
the range that is unlocked next. A lane keeps these few waiters in place of the file's queue, which is empty meanwhile.

A lane serves an event whole, or declines it and changes nothing. The manager then closes the lane, which moves its
waiters to the queue, and handles the event there. So the queue alone decides who goes first.

Loans. If only one other node uses a range, its GIVE carries an ASK to get the range back. The next request for it
adopts that ASK, which halves the messages. A range that returns before that request is reserved for it. To the other
node, of any release, a loan is a process that asks again at once.

A lane sends no BUSY, and a reserved range may never be requested. So it is closed when anything has waited in it from
one `has_stalled` to the next.
"""

from typing import Final, TypeAlias

from ocfs2_controld.plugins.plocks.file import TURN, LockedFile
from ocfs2_controld.plugins.plocks.outbox import Outbox
from ocfs2_controld.plugins.plocks.peers import Peers
from ocfs2_controld.plugins.plocks.table import LockTable
from protocol.plocks import LockRecord, Verb, pack_record

CHECK_INTERVAL: Final = TURN / 2
"""Seconds between two calls of `has_stalled`, so that a lane delays nobody for longer than a turn would."""
MAX_RANGES: Final = 8
"""The most loans that a lane has, and the most remote waiters."""
_ASK: Final = Verb.ASK.value
_GIVE: Final = Verb.GIVE.value

Range: TypeAlias = tuple[int, int]
Ask: TypeAlias = tuple[int, int, int]
"""An ASK: the other node, the serial, and the Lamport time."""


class Lane:
    """The waiters of one file on the fast path, all for write locks.

    It takes them over from the file's queue, for which `fits` must be true.

    Attributes:
        key: the lockspace and the file's number. The table keeps the local waiter's request under it.
        owed: the ASKs of other nodes. A lock or a reservation blocks each.
        reserved: ranges that have returned from a loan, and were not requested yet.
    """

    __slots__ = (
        "_asked", "_busy", "_loans", "_out", "_partner", "_seen", "_table", "_time", "_unlocked", "file", "key", "owed",
        "reserved",
    )  # fmt: skip

    def __init__(self, file: LockedFile, peers: Peers, table: LockTable, out: Outbox) -> None:
        self.key, self.file, self._table, self._out = (peers.fsid, file.number), file, table, out
        self.owed: dict[Range, Ask] = {(r.start, r.end): (r.node, r.serial, r.place[0]) for r in file.take_remote()}
        self.reserved: dict[Range, Ask] = {}
        self._loans: dict[Range, Ask] = {}
        self._asked: dict[int, int] = {}  # by serial, the nodes that have yet to give `file.last_range` to our waiter
        self._time = 0  # of these ASKs
        self._busy: set[int] = set()  # the serials of our ASKs that got BUSY
        self._partner = 0  # the node that was asked last, if no other was
        self._unlocked: Range | None = None  # last, and not given since
        self._seen: set[Ask] = set()

    @staticmethod
    def fits(file: LockedFile, owner: int) -> bool:
        """Return whether an owner still holds its last range, and a lane can take over the remote waiters."""
        remote = file.queue.remote.values()
        if len(remote) > MAX_RANGES or not file.locks.held_by(owner, *file.last_range):
            return False
        return len({(r.start, r.end) for r in remote if r.exclusive and r.parked_on is not None}) == len(remote)

    # Requests from the kernel. Each method returns whether it has served the request.

    def lock(self, start: int, end: int) -> bool:
        """Return whether a lock for which this node has the rights may be granted at once. The caller sets it."""
        return not self._asked and (not self.reserved or self.reserved.pop((start, end), None) is not None)

    def wait(self, raw: bytes, pid: int, start: int, end: int, missing: list[int]) -> bool:
        """Ask the nodes that have yet to allow an F_SETLKW. The caller records it as the file's last range."""
        if self._asked or self.reserved:
            return False
        loan = self._loans.get((start, end))
        if loan is None:
            out = self._out
            out.clock = self._time = out.clock + 1
            for node in missing:
                self._asked[self._ask(node, start, end, self._time)] = node
        elif missing == [loan[0]]:
            node, serial, self._time = self._loans.pop((start, end))
            self._asked[serial] = node
        else:
            return False
        self._partner = missing[0] if len(missing) == 1 else 0
        self._table.add_lane_waiter(self.key, raw, pid)
        return True

    def unlock(self, owner: int, start: int, end: int) -> bool:
        """Give a range to the node that waits for it. The caller unlocks it."""
        file, unlocked, owed = self.file, (start, end), self.owed
        first, last = file.last_range
        if first <= end and start <= last:  # no longer hand over hand; this includes every close
            return False
        for other in owed:
            if other[0] <= end and start <= other[1] and other != unlocked:
                return False
        if (ask := owed.get(unlocked)) is None:
            self._unlocked = unlocked
            return True
        locks = file.locks
        alone = len(locks.owners) == 1 and owner in locks.owners
        if unlocked in self.reserved or not (alone or locks.conflict(owner, start, end, True) is None):
            return False
        if not self._give(ask[0], ask[1], start, end, lend=True):
            return False
        del owed[unlocked]
        return True

    # Records of other nodes, likewise.

    def handle_ask(self, node: int, serial: int, start: int, end: int, time: int) -> bool:
        """Handle another node's ASK for an F_SETLKW that wants to write. Return whether the lane has served it."""
        asked = start, end
        if asked in self.owed or len(self.owed) >= MAX_RANGES:
            return False
        if asked in self.reserved or self.file.locks.is_locked(start, end):
            self.owed[asked] = node, serial, time
            return True
        follows = asked == self._unlocked
        if self._partner and not (follows or self._asked):
            return False  # the queue gives more than was asked for, and spares that node its next questions
        return self._give(node, serial, start, end, lend=follows)

    def handle_give(self, node: int, serial: int, start: int, end: int) -> bool:
        """Handle a GIVE for writing. The last one that the waiter needs grants its lock."""
        file = self.file
        if self._asked.get(serial) == node:
            first, last = file.last_range
            if start > first or end < last:
                return False
            file.gain(node, start, end, exclusive=True)
            del self._asked[serial]
            if not self._asked:
                file.asked = True
                self._table.grant_lane_waiter(self.key, file.locks)
        else:
            lent = next((each for each, loan in self._loans.items() if loan[:2] == (node, serial)), None)
            if lent is None or self._asked:
                return lent is None  # the answer to a withdrawn ASK gives nothing
            file.gain(node, start, end, exclusive=True)
            self.reserved[lent] = self._loans.pop(lent)
        self._busy.discard(serial)
        return True

    def handle_busy(self, node: int, serial: int) -> bool:
        """Remember that a node has answered our ASK with BUSY. The queue needs to know that when the lane is closed."""
        if self._asked.get(serial) == node or any(loan[:2] == (node, serial) for loan in self._loans.values()):
            self._busy.add(serial)
        return True

    def handle_drop(self, node: int, serial: int) -> bool:
        """Forget an ASK that another node has withdrawn."""
        self.owed = {asked: ask for asked, ask in self.owed.items() if ask[:2] != (node, serial)}
        return True

    # Closing.

    def has_stalled(self) -> bool:
        """Return whether the lane is empty, or anything has waited in it since the last call."""
        ours = ((node, serial, 0) for serial, node in self._asked.items())
        seen, self._seen = self._seen, {*ours, *self.owed.values(), *self._loans.values(), *self.reserved.values()}
        return not self._seen or not seen.isdisjoint(self._seen)

    def close(self, local_node: int, now: float) -> None:
        """Move the waiters to the file's queue, which the caller then runs, and withdraw the loans."""
        file, (fsid, number) = self.file, self.key
        if self._asked:
            request = self._table.take_lane_waiter(self.key)
            request.place, request.since = (self._time, local_node), now
            request.blocked_by = tuple(node for serial, node in self._asked.items() if serial in self._busy)
            file.enqueue(request)
            for serial, node in self._asked.items():
                file.record_ask(request, node, serial)
        for node, serial, _ in self._loans.values():
            self._out.add(LockRecord(Verb.DROP, node, fsid, serial, number))
        for (start, end), (node, serial, time) in self.owed.items():
            file.handle_record(node, LockRecord(_ASK, local_node, fsid, serial, number, start, end, True, True, time))

    def _give(self, node: int, serial: int, start: int, end: int, *, lend: bool) -> bool:
        """Give another node exactly one free range, and return whether that was done.

        It is not if this node has asked for a part of the range, or may be due a turn.
        """
        file, out, (fsid, number) = self.file, self._out, self.key
        for first, last in (file.last_range, *self._loans):
            if first <= end and start <= last:
                return False
        if not (file.asked or self._asked):
            return False
        file.lose(node, start, end, reading=True)
        out.add_packed(pack_record(_GIVE, node, fsid, serial, number, start, end, True, False, 0, 0))
        self._unlocked = None
        if lend and node == self._partner and len(self._loans) + len(self.reserved) < MAX_RANGES:
            time = out.clock = out.clock + 1
            self._loans[start, end] = node, self._ask(node, start, end, time), time
        return True

    def _ask(self, node: int, start: int, end: int, time: int) -> int:
        serial, (fsid, number) = self._out.next_serial(), self.key
        self._out.add_packed(pack_record(_ASK, node, fsid, serial, number, start, end, True, True, time, 0))
        return serial
