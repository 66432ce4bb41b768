"""A model of the kernel's side of /dev/dlm_plock. It tracks, byte by byte, what each process believes it holds."""

import errno
from dataclasses import dataclass, field

from ocfs2_controld.plugins.plocks.records import CANCEL, CLOSE, GET, LOCK, RECORD, REQUEST, UNLOCK, VERSION
from protocol.plocks import LAST_BYTE

FSID = 7
_OPERATIONS = {"r": LOCK, "w": LOCK, "R": LOCK, "W": LOCK, "u": UNLOCK, "c": UNLOCK, "g": GET}


def drain(steps):
    """Run sliced work to completion, and return the number of slices."""
    return sum(1 for _ in steps)


def record(kind, owner, start=0, end=0, number=0, *, fsid=FSID):
    """A request. r, w: F_SETLK; R, W: F_SETLKW; u: unlock; c: close; g: F_GETLK for writing. The pid is the owner."""
    if kind == "c":
        start, end = 0, LAST_BYTE
    how = (_OPERATIONS[kind], kind in "wWg", kind in "RW", CLOSE * (kind == "c"))
    return RECORD.pack(*VERSION, *how, owner, 0, 0, fsid, number, start, end, owner)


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
    """

    def __init__(self):
        self.unread, self.read = [], []
        self.calls, self.holds, self.releasing = {}, {}, {}

    def busy(self, owner):
        return owner in self.calls or any(r[12] == CANCEL and _owner(r) == owner for r in self.unread + self.read)

    def call(self, kind, owner, start=0, end=0, number=0):
        raw = record(kind, owner, start, end, number)
        self.unread.append(raw)
        if kind == "c":
            self.holds = {key: mode for key, mode in self.holds.items() if key[:2] != (owner, number)}
            return None
        call = self.calls[owner] = Fcntl(kind, number, tuple(range(start, end + 1)), raw)
        for key in [(owner, number, cell) for cell in call.cells]:
            if key in self.holds and kind in "urR":
                self.releasing[key] = self.holds.pop(key)
                if kind != "u":
                    self.holds[key] = False
        return call

    def kill_waiter(self, owner):
        """End a wait as Linux 6.1 does."""
        call = self.calls[owner]
        (self.unread if call.raw in self.unread else self.read).remove(call.raw)
        self._returned(owner, done=False)
        self.call("c", owner, number=call.number)

    def interrupt(self, owner):
        """End a wait as Linux 6.12 does."""
        call = self.calls[owner]
        call.cancelled = True
        self.unread.append(call.raw[:12] + bytes((CANCEL, call.exclusive, 0)) + call.raw[15:])

    def take(self):
        raw = self.unread.pop(0)
        if not raw[15] & CLOSE:
            self.read.append(raw)
        return raw

    def write(self, answer):
        *_, wait, _, _, _, result, _, number, _, _, owner = RECORD.unpack(answer)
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
                self.read.remove(self.calls[owner].raw)
                self._returned(owner, done=False)
            return
        call = self.calls[owner]
        if result:
            assert result == {"g": 1, "r": -errno.EAGAIN, "w": -errno.EAGAIN}.get(call.kind), f"answered {result}"
            assert call.may_conflict, "refused without a conflicting lock"
        elif call.kind == "g":
            assert not call.certain_conflicts, "F_GETLK has missed a lock"
        elif call.kind != "u":
            self.holds.update({(owner, number, cell): call.exclusive for cell in call.cells})
        self._returned(owner, done=not result)

    def _returned(self, owner, *, done):
        del self.calls[owner]
        given_up = {key: self.releasing.pop(key) for key in list(self.releasing) if key[0] == owner}
        if not done:
            self.holds.update(given_up)


def _owner(raw):
    return REQUEST.unpack(raw)[-1]
