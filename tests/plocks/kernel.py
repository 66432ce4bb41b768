"""A model of the kernel's side of /dev/dlm_plock. It tracks, byte by byte, what each process believes it holds."""

import errno
import sys
from dataclasses import dataclass, field

from ocfs2_controld.plugins.plocks.questions import IsSignalled, KernelLock
from ocfs2_controld.plugins.plocks.records import (
    CANCEL,
    CLOSE,
    ERESTARTSYS,
    GET,
    LOCK,
    RECORD,
    REQUEST,
    UNLOCK,
    VERSION,
)
from protocol.plocks import LAST_BYTE

FSID = 7
_OPERATIONS = {"r": LOCK, "w": LOCK, "R": LOCK, "W": LOCK, "u": UNLOCK, "c": UNLOCK, "g": GET, "C": LOCK}
ADDRESS = 0xFFFF_8880_0000_0000
"""Added to an owner's number, the address by which the kernel names it."""
CHILD = 100
"""Added to an owner, the pid of a child that shares its open file."""
FIRST_OFD = 10
"""Owners from this one on are open files. The others are processes."""


def drain(steps, kernel=None):
    """Run sliced work to completion, and return the number of slices. Without a kernel no question is answered."""
    count = 0
    for question in steps:
        count += 1
        if question is not None and kernel is not None:
            question.answer = kernel.answer(question)
    return count


def record(kind, owner, start=0, end=0, number=0, *, fsid=FSID, address=ADDRESS):
    """A request. r, w: F_SETLK; R, W: F_SETLKW; u: unlock; c: close; g: F_GETLK for writing. The pid is the owner.

    C is an F_SETLKW for writing, by a child of the owner. With `address` 0 it is a request of Linux 6.1's lockd.
    """
    if kind == "c":
        start, end = 0, LAST_BYTE
    how = (_OPERATIONS[kind], kind in "wWgC", kind in "RWC", CLOSE * (kind == "c"))
    pid = owner + CHILD * (kind == "C")
    return RECORD.pack(*VERSION, *how, pid, 0, 0, fsid, number, start, end, address + owner)


@dataclass
class Fcntl:
    """A call that has not returned. `may_conflict`: another owner may have held a conflicting lock."""

    kind: str
    number: int
    cells: tuple
    raw: bytes
    may_conflict: bool = False
    cancelled: bool = False
    certain_conflicts: set = field(default_factory=set)

    @property
    def exclusive(self):
        return self.kind in "wWg"


class PlockKernel:
    """Matches replies to requests as Linux does, and fails if a reply reaches the wrong process.

    Attributes:
        holds: (owner, file, byte) to whether it is for writing: from the return of a lock to the call that ends it.
        releasing: the same, for what a call in progress is giving up.
        lagging: the write locks that the kernel still lists, because their process has not run since its downgrade.
        cancels: whether it is a kernel that cancels a wait. If None, the first signal decides that.
        errors: each owner and error with which a wait has ended.
        for_lockd: waits are cancelled for NFS clients, and not by signals.
    """

    for_lockd = False

    def __init__(self, cancels=None):
        self.unread, self.read = [], []
        self.calls, self.holds, self.releasing = {}, {}, {}
        self.lagging, self.cancels, self.errors = set(), cancels, []

    def busy(self, owner):
        if any(key[0] == owner for key in self.lagging):
            return True
        return owner in self.calls or any(r[12] == CANCEL and _owner(r) == owner for r in self.unread + self.read)

    def run(self, owner):
        """Let a process return from its downgrade."""
        self.lagging = {key for key in self.lagging if key[0] != owner}

    def listed(self):
        """The kernel's own list, like `holds`. An unlock leaves it at once, and a downgrade only when it returns."""
        downgrades = {key: mode for key, mode in self.releasing.items() if self.calls[key[0]].kind != "u"}
        return self.holds | downgrades | dict.fromkeys(self.lagging, True)

    def answer(self, question):
        if isinstance(question, IsSignalled):
            return not self.for_lockd
        found = {file: [] for file in question.files}
        for (owner, number, cell), mode in self.listed().items():
            is_ofd = owner >= FIRST_OFD
            found.get((FSID, number), []).append(KernelLock(cell, cell, mode, -1 if is_ofd else owner, is_ofd))
        return found

    def is_deadlocked(self, owner):
        """Whether a process waits for itself, through other processes of this node."""
        listed, reached, todo = self.listed(), set(), [owner]
        while todo:
            if (call := self.calls.get(waiter := todo.pop())) and call.kind in "RW" and waiter < FIRST_OFD:
                keys = (key for key, mode in listed.items() if key[0] != waiter and (mode or call.exclusive))
                holders = {key[0] for key in keys if key[1] == call.number and key[2] in call.cells}
                todo += holders - reached
                reached |= holders
        return owner in reached

    def call(self, kind, owner, start=0, end=0, number=0):
        raw = record(kind, owner, start, end, number)
        self.unread.append(raw)
        if kind == "c":
            self.holds = {key: mode for key, mode in self.holds.items() if key[:2] != (owner, number)}
            return None
        call = self.calls[owner] = Fcntl(kind.replace("C", "W"), number, tuple(range(start, end + 1)), raw)
        for key in [(owner, number, cell) for cell in call.cells]:
            if key in self.holds and kind in "urR":
                self.releasing[key] = self.holds.pop(key)
                if kind != "u":
                    self.holds[key] = False
        return call

    def kill_waiter(self, owner):
        """End a wait as Linux 6.1 does. The locks of a file that a parent has open too stay."""
        call, self.cancels = self.calls[owner], False
        (self.unread if call.raw in self.unread else self.read).remove(call.raw)
        self._returned(owner, done=False)
        if (pid := REQUEST.unpack(call.raw)[4]) == owner:
            self.call("c", owner, number=call.number)
        else:
            close = record("c", owner, number=call.number)
            self.unread.append(close[:16] + pid.to_bytes(4, sys.byteorder) + close[20:])

    def close_beside(self, owner):
        """Let another thread of a waiting process close the file. That ends its locks, but not the wait."""
        self.releasing = {key: mode for key, mode in self.releasing.items() if key[0] != owner}
        self.call("c", owner, number=self.calls[owner].number)

    def interrupt(self, owner):
        """End a wait as Linux 6.12 does."""
        call = self.calls[owner]
        call.cancelled = self.cancels = True
        self.unread.append(call.raw[:12] + bytes((CANCEL, call.exclusive, 0)) + call.raw[15:])

    def take(self):
        raw = self.unread.pop(0)
        if not raw[15] & CLOSE:
            self.read.append(raw)
        return raw

    def write(self, answer):
        *_, wait, _, _, _, result, _, number, _, _, _ = RECORD.unpack(answer)
        owner = _owner(answer)
        raw = next((r for r in self.read if (REQUEST.unpack(r) == REQUEST.unpack(answer) if wait else not r[14])), None)
        if raw is None:
            return
        self.read.remove(raw)
        assert (raw[12], REQUEST.unpack(raw)[6], _owner(raw)) == (answer[12], number, owner), (
            "the reply reached the wrong process"
        )
        if raw[12] == CANCEL:
            assert (result == 0) == (owner in self.calls), "a waiter is both granted and cancelled, or neither"
            if result == 0:
                assert self.for_lockd, "a wait ends with EINTR, even after Ctrl-Z or with SA_RESTART"
                self.read.remove(self.calls[owner].raw)
                self._returned(owner, done=False)
            return
        call = self.calls[owner]
        if result in (-ERESTARTSYS, -errno.EDEADLK):
            assert call.cancelled if result == -ERESTARTSYS else self.is_deadlocked(owner), f"answered {result}"
            self.errors.append((owner, -result))
        elif result:
            assert result == {"g": 1, "r": -errno.EAGAIN, "w": -errno.EAGAIN}.get(call.kind), f"answered {result}"
            assert call.may_conflict, "refused without a conflicting lock"
        elif call.kind == "g":
            assert not call.certain_conflicts, "F_GETLK has missed a lock"
        elif call.kind != "u":
            still_written = {key[1:] for key in self.lagging} & {(number, cell) for cell in call.cells}
            assert wait or not still_written, "the kernel cannot list this lock, and will never unlock it"
            self.lagging |= {key for key, mode in self.releasing.items() if key[0] == owner and mode}
            self.holds.update({(owner, number, cell): call.exclusive for cell in call.cells})
        self._returned(owner, done=not result)

    def _returned(self, owner, *, done):
        del self.calls[owner]
        given_up = {key: self.releasing.pop(key) for key in list(self.releasing) if key[0] == owner}
        if not done:
            self.holds.update(given_up)


def _owner(raw):
    return REQUEST.unpack(raw)[-1] - ADDRESS
