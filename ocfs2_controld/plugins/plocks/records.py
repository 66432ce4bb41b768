"""The records of /dev/dlm_plock (struct dlm_plock_info). An answer is its request with the result filled in."""

import struct
from typing import Final

from ocfs2_controld.plugins.plocks.held import HeldLock

LOCK, UNLOCK, GET, CANCEL = 1, 2, 3, 4
CLOSE: Final = 1
"""A flag of UNLOCK: the file was closed, or a waiter was killed. It gets no answer."""
VERSION: Final = (1, 2, 0)

RECORD: Final = struct.Struct("=3IB??BIiiIQQQQ")
"""version, operation, exclusive, wait, flags, pid, node, result, fsid, number, start, end, owner"""
ASKED: Final = struct.Struct("=12xB??BI8xIQQQQ")
"""The same without version, node and result."""
RESULT: Final = struct.Struct("=24xi36x")
OPERATION_AT, FLAGS_AT = 12, 15


class FcntlRequest:
    """What a process of this node asks for.

    Attributes:
        raw: as it was read.
        serial: names it in the journal.
        answer: what the kernel is told; None while it is undecided, empty for nothing.
        place: its place in line among the requests of all nodes; the lower one is older.
        since: when it last began to wait for other daemons.
        asked: node to the serial of the ask that this node has not met yet.
        blocked: those of them that hold a lock in its way.
    """

    def __init__(self, raw: bytes, serial: int = 0) -> None:
        fields: tuple[int, bool, bool, int, int, int, int, int, int, int] = ASKED.unpack(raw)
        self.operation, self.exclusive, self.wait, self.flags, self.pid = fields[:5]
        self.fsid, self.number, self.start, self.end, self.owner = fields[5:]
        self.raw = raw
        self.serial = serial
        self.answer: bytes | None = None
        self.place = (0, 0)
        self.since = 0.0
        self.asked: dict[int, int] = {}
        self.blocked: set[int] = set()

    @property
    def in_order(self) -> bool:
        """Whether the kernel takes the next such answer of the lockspace for this request, whatever the answer says."""
        return not self.wait and not self.flags & CLOSE

    @property
    def lock(self) -> HeldLock:
        """The lock that it is about."""
        return HeldLock(self.start, self.end, self.exclusive, self.pid, self.owner)

    def result(self, code: int) -> bytes:
        """The answer 0, or a negative errno."""
        return self._answer(self.lock, 0, code)

    def held_by(self, node: int, holder: HeldLock) -> bytes:
        """The answer to F_GETLK that names a lock in the way."""
        return self._answer(holder, node, 1)

    def _answer(self, lock: HeldLock, node: int, code: int) -> bytes:
        how = (self.operation, lock.exclusive, self.wait, self.flags, lock.pid)
        return RECORD.pack(*VERSION, *how, node, code, self.fsid, self.number, lock.start, lock.end, self.owner)
