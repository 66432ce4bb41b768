"""The records of /dev/dlm_plock (struct dlm_plock_info). A reply is its request with the result filled in."""

import struct
from collections.abc import Iterator
from typing import Any, Final, TypeAlias

from ocfs2_controld.plugins.plocks.held import REMOTE, HeldLock
from protocol.plocks import LockRecord

LOCK, UNLOCK, GET, CANCEL = 1, 2, 3, 4
CLOSE: Final = 1
"""A flag of UNLOCK: the file was closed, or a waiter was killed. It gets no reply."""
VERSION: Final = (1, 2, 0)
ERESTARTSYS: Final = 512
"""The errno that makes the kernel repeat a call, unless a signal handler without SA_RESTART has run."""

RECORD: Final = struct.Struct("=3IB??BIiiIQQQQ")
"""A whole record: version, operation, exclusive, wait, flags, pid, node, result, fsid, number, start, end, owner."""
REQUEST: Final = struct.Struct("=12xB??BI8xIQQQQ")
"""A record without its version, node and result."""
RESULT: Final = struct.Struct("=24xi36x")
OPERATION_AT, FLAGS_AT = 12, 15

Steps: TypeAlias = Iterator[Any]
"""Work that may be long, as a generator. It yields wherever the event loop may run, and does nothing until iterated.

It yields None, or a Question (questions.py) that should be answered before it goes on.
No other work on POSIX locks may start before it is exhausted.
"""


class Waiter:
    """A request of this node or of another one, as the wait queue sees it.

    Attributes:
        place: its place in line among the requests of all nodes: a time of Outbox.clock and a node. Lower is older.
        scheduled: it will be examined in the next pass over the queue.
        parked_on: the queue's key of a byte on which it conflicts with a lock of this node.
    """

    __slots__ = ("end", "exclusive", "owner", "parked_on", "place", "scheduled", "start", "wait")

    start: int
    end: int
    exclusive: bool
    wait: bool
    owner: int

    def __init__(self, place: tuple[int, int]) -> None:
        self.place = place
        self.scheduled = False
        self.parked_on: int | None = None

    def __lt__(self, other: "Waiter") -> bool:
        return self.place < other.place

    def conflicts_with(self, other: "Waiter") -> bool:
        """Return whether two different owners could not hold both locks."""
        return (self.exclusive or other.exclusive) and self.start <= other.end and other.start <= self.end


class RemoteRequest(Waiter):
    """Another node's request for a range, which has come as an ASK.

    Attributes:
        node: who asks.
        serial: identifies it in the answer.
        told_busy: it was sent BUSY.
    """

    __slots__ = ("node", "serial", "told_busy")

    def __init__(self, node: int, ask: LockRecord) -> None:
        super().__init__((ask.value, node))
        self.start, self.end, self.exclusive, self.wait = ask.start, ask.end, ask.exclusive, ask.wait
        self.owner, self.node, self.serial, self.told_busy = REMOTE, node, ask.serial, False


class LocalRequest(Waiter):
    """The request of a process on this node.

    Attributes:
        raw: the record as it was read.
        serial: identifies it in the journal.
        user: the uid that is charged for it.
        reply: the record for the kernel; None while it is undecided, empty if it gets none.
        since: when it last began to wait for other daemons.
        asked: for each node that has yet to give the range, the serial of our ASK.
        blocked_by: those of these nodes that have answered BUSY.
        twins: identical requests of other threads of the same owner. They share this request's fate.
    """

    __slots__ = (
        "asked", "blocked_by", "flags", "fsid", "number", "operation", "pid", "raw", "reply", "serial", "since",
        "twins", "user",
    )  # fmt: skip

    def __init__(self, raw: bytes, serial: int = 0) -> None:
        super().__init__((0, 0))
        fields: tuple[int, bool, bool, int, int, int, int, int, int, int] = REQUEST.unpack(raw)
        self.operation, self.exclusive, self.wait, self.flags, self.pid = fields[:5]
        self.fsid, self.number, self.start, self.end, self.owner = fields[5:]
        self.raw = raw
        self.serial = serial
        self.user = 0
        self.reply: bytes | None = None
        self.since = 0.0
        self.asked: dict[int, int] = {}
        self.blocked_by: tuple[int, ...] = ()
        self.twins: list[LocalRequest] = []

    @property
    def in_order(self) -> bool:
        """Whether the kernel matches a reply to this request by order within the lockspace, and not by content."""
        return not self.wait and not self.flags & CLOSE

    @property
    def lock(self) -> HeldLock:
        """The lock that this request wants to set, remove or test."""
        return HeldLock(self.start, self.end, self.exclusive, self.pid, self.owner)

    def result(self, code: int) -> bytes:
        """Return the reply with 0 or a negative errno."""
        return self._reply(self.lock, 0, code)

    def held_by(self, node: int, holder: HeldLock) -> bytes:
        """Return the reply to F_GETLK that names a conflicting lock."""
        return self._reply(holder, node, 1)

    def _reply(self, lock: HeldLock, node: int, code: int) -> bytes:
        how = (self.operation, lock.exclusive, self.wait, self.flags, lock.pid)
        return RECORD.pack(*VERSION, *how, node, code, self.fsid, self.number, lock.start, lock.end, self.owner)
