"""What must outlive the daemon: this node's locks, and the requests that were read and not answered. Pure.

The kernel shows a request once. It gives an answer to F_SETLK, F_GETLK or an unlock to the oldest such request of the
lockspace that was read, whatever the answer says. A daemon that is killed at its write leaves no trace of whether it
wrote: were its successor to write P's answer again, Q would get it, and take a lock that another node holds.

So these answers are kept back until all such requests of the lockspace are decided, and go in one system call. After it
the kernel has nobody left to give them to. Whatever was to be written since the last read can be written twice.
"""

from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import Final, TypeAlias

from ocfs2_controld.plugins.plocks.held import FileLocks
from ocfs2_controld.plugins.plocks.records import ASKED, CLOSE, LOCK, RESULT, UNLOCK, FcntlRequest

MOST_ANSWERS: Final = 1024
"""Answers that one writev(2) takes."""


class Noted(IntEnum):
    """What an entry of the journal says."""

    READ = 0  # a request, as the kernel has put it there; it has the next serial
    DONE = 1  # a request that was read and granted at once
    DECIDED = 2  # the answer to the request with this serial
    SILENT = 3  # the request with this serial is over, and gets no answer
    HELD = 4  # in a summary: a lock
    KEPT = 5  # in a summary: an answer that is kept back


BookEntry: TypeAlias = tuple[int, int, bytes]
"""A Noted, a serial, a record."""


class LockBook:
    """This node's locks and open requests.

    Attributes:
        locks: by lockspace and file.
        undecided: requests by serial, oldest first.
        batches: by lockspace, the requests whose answers go together.
        full: lockspaces whose batch can take no more: nothing may be read.
        entries: for the journal, all or none, before anything is written or sent.
        writes: for the kernel; each list in one system call.
    """

    def __init__(self) -> None:
        self.locks: dict[int, dict[int, FileLocks]] = {}
        self.undecided: dict[int, FcntlRequest] = {}
        self.batches: dict[int, list[FcntlRequest]] = {}
        self.full: set[int] = set()
        self.entries: list[BookEntry] = []
        self.writes: list[list[bytes]] = []
        self._serial = 0

    def file(self, fsid: int, number: int) -> FileLocks:
        """The locks on a file."""
        files = self.locks.setdefault(fsid, {})
        return files.get(number) or files.setdefault(number, FileLocks())

    def take(self, raw: bytes) -> FcntlRequest:
        """A request was read."""
        request = self.undecided[self._serial] = FcntlRequest(raw, self._serial)
        self._serial += 1
        if request.in_order:
            self._batch(request)
        return request

    def decide(self, request: FcntlRequest, answer: bytes) -> None:
        """Give a request its answer, or with an empty one none, and do to the locks what follows from it."""
        del self.undecided[request.serial]
        request.answer = answer
        self.entries.append((Noted.DECIDED if answer else Noted.SILENT, request.serial, answer))
        if request.operation == UNLOCK or (answer and RESULT.unpack(answer) == (0,)):
            self._apply(request)
        if not request.in_order:
            self.writes += [[answer]] if answer else []
        elif all(other.answer for other in reversed(self.batches[request.fsid])):
            self.writes.append([other.answer or b"" for other in self.batches.pop(request.fsid)])
            self.full.discard(request.fsid)

    def replay(self, entries: Iterable[BookEntry]) -> None:
        """Become what a journal tells. `writes` then has what may not have been written.

        Raises:
            KeyError, ValueError: no book has made these entries.
        """
        for noted, serial, raw in entries:
            match Noted(noted):
                case Noted.READ:
                    self.writes.clear()
                    self.take(raw)
                case Noted.DONE:
                    self._apply(request := FcntlRequest(raw))
                    self.writes[:] = [] if request.flags & CLOSE else [[raw]]
                case Noted.DECIDED:
                    self.decide(self.undecided[serial], raw)
                case Noted.SILENT:
                    self.decide(self.undecided[serial], b"")
                case Noted.HELD:
                    self._apply(FcntlRequest(raw))
                case Noted.KEPT:
                    self._batch(request := FcntlRequest(raw))
                    request.answer = raw
        self.entries.clear()

    def summary(self) -> Iterator[BookEntry]:
        """The shortest journal that tells this book, once `writes` are written. Call `summed_up` when it stands."""
        for fsid, files in self.locks.items():
            for number, locks in files.items():
                for start, end, exclusive, pid, owner in locks if locks.owners else ():
                    yield Noted.HELD, 0, ASKED.pack(LOCK, exclusive, False, 0, pid, fsid, number, start, end, owner)
        for request in self._open():
            yield (Noted.KEPT, 0, request.answer) if request.answer else (Noted.READ, 0, request.raw)

    def summed_up(self) -> None:
        """The summary is the journal now: requests have the serials that it gives them."""
        self.undecided = dict(enumerate(request for request in self._open() if request.answer is None))
        for serial, request in self.undecided.items():
            request.serial = serial
        self._serial = len(self.undecided)

    def _open(self) -> Iterator[FcntlRequest]:
        """Undecided requests in their order, and among them each batch in its own."""
        batches = {fsid: iter(batch) for fsid, batch in self.batches.items()}
        for request in self.undecided.values():
            while request.in_order and (before := next(batches[request.fsid])) is not request:
                yield before
            yield request
        for rest in batches.values():
            yield from rest

    def _batch(self, request: FcntlRequest) -> None:
        batch = self.batches.setdefault(request.fsid, [])
        batch.append(request)
        if len(batch) >= MOST_ANSWERS:
            self.full.add(request.fsid)

    def _apply(self, r: FcntlRequest) -> None:
        if r.operation == LOCK:
            self.file(r.fsid, r.number).lock(r.owner, r.start, r.end, r.exclusive, r.pid)
        elif r.operation == UNLOCK and (locks := self.locks.get(r.fsid, {}).get(r.number)):
            locks.unlock(r.owner, r.start, r.end)
