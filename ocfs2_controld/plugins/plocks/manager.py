"""The mind of POSIX locks: no I/O and no clock. It is changed in place, since each fcntl(2) is a step.

Each node knows the locks of its own processes, and no others. It grants a lock when none of those conflicts and every
other node of the lockspace has given it the *right* to: a promise, for a range of a file, to hold no conflicting lock
and to ask before it takes one. A node that does not use the file gives all of it. Rights are kept until somebody asks
for them. So no message is needed for a file that one node uses, for one that all only read, or for any unlock.

No table is replicated, because the channel's order cannot decide a lock here. When A and B are cut apart, each may hear
its own last request and not the other's. Both would grant, and the cut can heal without a fence. Rights need only that
one sender's words never overtake each other; any of them may be lost.

A joiner has no rights, and neither has a restarted daemon: they ask. A node is asked until the group's table says that
it has left or is fenced, and that is when its locks end.
"""

import errno
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from libo2cb.engine.port import ChannelMembers, Reason
from ocfs2_controld.plugins.plocks.file import LockedFile
from ocfs2_controld.plugins.plocks.outbox import LockOutbox
from ocfs2_controld.plugins.plocks.peers import LockPeers
from ocfs2_controld.plugins.plocks.records import ASKED, CANCEL, CLOSE, GET, LOCK, UNLOCK, FcntlRequest
from ocfs2_controld.plugins.plocks.table import LockBook
from protocol.plocks import EVERYBODY, LAST_BYTE, LockWord, Verb

IDLE_FILES: Final = 4096
"""Files of a lockspace whose rights are kept, at least, while nobody locks them."""
_OF_A_FILE: Final = frozenset({Verb.ASK, Verb.GIVE, Verb.BUSY, Verb.DROP})


@dataclass(slots=True)
class LockedVolume:
    """A lockspace of this node.

    Attributes:
        peers: its other nodes.
        files: by number.
        swept: how many there were when idle ones were last forgotten.
    """

    peers: LockPeers
    files: dict[int, LockedFile] = field(default_factory=dict)
    swept: int = 0


class LockMind:
    """POSIX locks on one node. After each step the shell notes and writes what `book` has, then sends what `out` has.

    Args:
        book: what a predecessor has left.
        me: this node's number.
        serial: see LockOutbox.
        now: the time.

    Attributes:
        volumes: by fsid.
        turns: files in a turn. While there are any, `tick` is due after each GAP.
        outdated: the book has changed in a way that only a summary tells: nothing may be read before one is made.
    """

    def __init__(self, book: LockBook, me: int, serial: int, now: float) -> None:
        self.book = book
        self.me = me
        self.out = LockOutbox(serial)
        self.volumes: dict[int, LockedVolume] = {}
        self.turns: dict[LockedFile, None] = {}
        self.outdated = False
        self._informed = False
        self._place = 0
        for fsid, files in book.locks.items():
            volume = self._volume(fsid)
            volume.files = {number: LockedFile(number, volume.peers, book, self.out) for number in files}
        for request in tuple(book.undecided.values()):
            self._serve(request, now)

    # The kernel.

    def at_once(self, raw: bytes, now: float) -> bool:
        """Carry out a lock or unlock that succeeds and concerns nobody else; False, and `request` is due, for the rest.

        Its answer is the request itself. This is what `request` would do, in a fraction of the time.
        """
        operation, exclusive, _, _, pid, fsid, number, start, end, owner = ASKED.unpack(raw)
        volume = self.volumes.get(fsid)
        file = volume.files.get(number) if volume else None
        if file is None or file.requests or (file.asks and now >= file.until) or fsid in self.book.batches:
            return False
        locks = file.locks
        if operation == UNLOCK:
            locks.unlock(owner, start, end)
            file.released = now
            return True
        if operation != LOCK or (locks.owners and locks.conflict(owner, start, end, exclusive)):
            return False
        if file.lacking(start, end, exclusive) != []:
            return False
        locks.lock(owner, start, end, exclusive, pid)
        file.wanted(start, end, now)
        return True

    def request(self, raw: bytes, now: float) -> None:
        """A request was read."""
        self._serve(self.book.take(raw), now)

    def _serve(self, r: FcntlRequest, now: float) -> None:
        if r.operation in (UNLOCK, CANCEL):
            self._release(r, now)
        elif r.operation not in (LOCK, GET):
            self.book.decide(r, r.result(-errno.EINVAL))
        elif self._informed and r.fsid not in self.volumes:
            self.book.decide(r, r.result(-errno.ENOLCK))
        else:
            file = self._file(self._volume(r.fsid), r.number)
            self._place += 1
            r.place, r.since = (self._place, self.me), now
            file.wanted(r.start, r.end, now)
            file.requests.append(r)
            if not (r.wait and file.locks.conflict(r.owner, r.start, r.end, r.exclusive)):
                self._settle(file, now)

    def _release(self, r: FcntlRequest, now: float) -> None:
        file = self.volumes[r.fsid].files.get(r.number) if r.fsid in self.volumes else None
        answer = r.result(-errno.ENOENT) if r.operation == CANCEL else b"" if r.flags & CLOSE else r.raw
        if file is None:
            self.book.decide(r, answer)
            return
        for waiter in [other for other in file.requests if other.wait and other.owner == r.owner]:
            if r.flags & CLOSE:
                # Mostly it was killed, and the kernel drops this answer. But it may be a thread beside one that closes.
                file.finish(waiter, waiter.result(-errno.EINTR))
            elif r.operation == CANCEL and waiter.lock == r.lock:
                file.finish(waiter, b"")
                answer = r.raw
                break
        self.book.decide(r, answer)
        file.released = now
        self._settle(file, now)

    # The groups.

    def groups(self, peers: Mapping[int, tuple[int, ...] | None], now: float) -> None:
        """All lockspaces of this node, each with the other nodes that may hold locks; None where it is no member."""
        self._informed = True
        for fsid in self.volumes.keys() - peers.keys():
            self._unmounted(fsid, now)
        for fsid, nodes in peers.items():
            volume = self._volume(fsid)
            if nodes == volume.peers.nodes:
                continue
            gone = set(volume.peers.nodes or ()) - set(nodes or ())
            volume.peers.change(nodes, volume.files)
            for file in volume.files.values():
                # While A is no member, B locks without asking it: what B had promised is void when A comes back.
                for node in gone:
                    file.rights.pop(node, None)
                    for request in file.requests:
                        file.withdraw(request, node)
                self._settle(file, now)

    def _unmounted(self, fsid: int, now: float) -> None:
        """The closes that are still to come find nothing."""
        for file in self.volumes.pop(fsid).files.values():
            for request in tuple(file.requests):
                file.finish(request, request.result(-errno.ENOLCK))
            for owner in tuple(file.locks.owners):
                file.locks.unlock(owner, 0, LAST_BYTE)
                self.outdated = True
            file.eager = False
            self._settle(file, now)
        self.book.locks.pop(fsid, None)

    # The channel.

    def members(self, event: ChannelMembers, now: float) -> None:
        """Daemons came or went."""
        here = {member.node for member in event.members}
        if self.me not in here:
            self.cut_off()
            return
        for volume in self.volumes.values():
            for member, why in (*event.left, *event.joined):
                if why in (Reason.PROCDOWN, Reason.LEAVE) and member.node not in here:
                    volume.peers.ended(member.node)
                else:
                    volume.peers.doubt(member.node)
        self.greet(now)

    def cut_off(self) -> None:
        """This daemon is off the channel: others may take files without a word to it."""
        for volume in self.volumes.values():
            for node in volume.peers.nodes or ():
                volume.peers.doubt(node)

    def greet(self, now: float) -> None:
        """Words may have been lost: everybody asks anew."""
        self.out.say(LockWord(Verb.HELLO))
        for file in self._waited_for():
            file.asks.clear()
            for request in file.requests:
                for node in tuple(request.asked):
                    file.withdraw(request, node)
            self._settle(file, now)

    def hear(self, node: int, words: Iterable[LockWord], now: float) -> None:
        """Another node's message."""
        stirred: dict[LockedFile, None] = {}
        for word in words:
            if asks := word.verb == Verb.ASK:
                self._place = max(self._place, word.value)
            if word.to not in (self.me, EVERYBODY):
                continue
            volume = self.volumes.get(word.fsid)
            if asks and volume:
                volume.peers.wants(node, word.number)
            if word.verb in _OF_A_FILE:
                if volume and (file := volume.files.get(word.number)):
                    file.hear(node, word)
                    stirred[file] = None
                elif asks:
                    self.out.say(LockWord(Verb.GIVE, node, word.fsid, word.serial, word.number, 0, LAST_BYTE, True))
            elif word.verb == Verb.HELLO:
                stirred.update(dict.fromkeys(self._greeted(node)))
            elif volume:
                volume.peers.hear(node, word, volume.files)
        self._settle_all(stirred, now)

    def _greeted(self, node: int) -> Iterator[LockedFile]:
        for volume in self.volumes.values():
            volume.peers.inquire(node)
        for file in self._waited_for():
            file.asks = [ask for ask in file.asks if ask.node != node]
            for request in file.requests:
                file.withdraw(request, node)
            yield file

    # Time, and files.

    def tick(self, now: float) -> None:
        """Turns may have ended."""
        self._settle_all(tuple(self.turns), now)

    def _settle_all(self, files: Iterable[LockedFile], now: float) -> None:
        for file in files:
            self._settle(file, now)

    def _settle(self, file: LockedFile, now: float) -> None:
        file.settle(self.me, now)
        if file.until > now:
            self.turns[file] = None
        else:
            self.turns.pop(file, None)

    def _waited_for(self) -> Iterator[LockedFile]:
        return (f for volume in self.volumes.values() for f in volume.files.values() if f.requests or f.asks)

    def _volume(self, fsid: int) -> LockedVolume:
        return self.volumes.get(fsid) or self.volumes.setdefault(fsid, LockedVolume(LockPeers(fsid, self.out)))

    def _file(self, volume: LockedVolume, number: int) -> LockedFile:
        if number not in volume.files:
            if len(volume.files) >= 2 * max(IDLE_FILES, volume.swept):
                self._sweep(volume)
            volume.files[number] = LockedFile(number, volume.peers, self.book, self.out)
        return volume.files[number]

    def _sweep(self, volume: LockedVolume) -> None:
        """Forget the files that nobody has locked for longest."""
        fsid = volume.peers.fsid
        idle = [file for file in volume.files.values() if not (file.locks.owners or file.requests or file.asks)]
        for file in sorted(idle, key=lambda file: -file.released)[IDLE_FILES:]:
            del volume.files[file.number], self.book.locks[fsid][file.number]
            if volume.peers.nodes:
                self.out.say(LockWord(Verb.UNUSED, EVERYBODY, fsid, number=file.number))
        volume.swept = len(volume.files)
