"""One file: who waits for it, here and on other nodes, and the rights that this node has on it. Pure."""

import errno
from bisect import insort
from dataclasses import dataclass
from math import inf
from operator import attrgetter
from typing import Final

from ocfs2_controld.plugins.plocks import spans
from ocfs2_controld.plugins.plocks.held import STRANGER, HeldLock
from ocfs2_controld.plugins.plocks.outbox import LockOutbox
from ocfs2_controld.plugins.plocks.peers import LockPeers
from ocfs2_controld.plugins.plocks.records import GET, FcntlRequest
from ocfs2_controld.plugins.plocks.spans import Spans
from ocfs2_controld.plugins.plocks.table import LockBook
from protocol.plocks import LAST_BYTE, LockWord, Verb

TURN: Final = 0.05
"""Seconds for which a node that locks a file again and again may go on, while F_SETLKW waits on another node.

Each change of hands costs messages, and the filesystem's own lock follows it through the disk.
"""
GAP: Final = 0.01
"""Seconds from an unlock to the next lock, at most, for it to count as again and again."""
MOST_RIGHTS: Final = 20_000
"""Separate ranges that are kept of one node and file. A right can be forgotten at any time."""
_PLACE: Final = attrgetter("place")


@dataclass(slots=True, eq=False)
class PeerAsk:
    """Another node's request.

    Attributes:
        node: who asks.
        word: its ASK.
        place: its place in line.
        told: it was told BUSY.
    """

    node: int
    word: LockWord
    place: tuple[int, int]
    told: bool = False


@dataclass(slots=True)
class _Ahead:
    """Of this node's older requests: those that wait only for answers, and what F_SETLKW needs of other nodes."""

    asking: list[FcntlRequest]
    awaited: set[tuple[int, int, bool]]


def _clash(request: FcntlRequest, word: LockWord) -> bool:
    return (request.exclusive or word.exclusive) and request.start <= word.end and word.start <= request.end


class LockedFile:
    """A file that processes of this node lock, or have locked.

    Attributes:
        locks: what they hold.
        requests: what they wait for, oldest first.
        asks: what other nodes wait for here, oldest first.
        rights: by node, where it lets us lock for reading, and where for writing.
        last: the range that was last asked for here.
        released: when something was last unlocked here.
        eager: the last request followed an unlock within GAP.
        until: when our turn ends; 0 while none has begun.
    """

    __slots__ = (
        "_book", "_out", "_peers", "asks", "eager", "last", "locks", "number", "released", "requests", "rights",
        "until",
    )  # fmt: skip

    def __init__(self, number: int, peers: LockPeers, book: LockBook, out: LockOutbox) -> None:
        self._peers, self._book, self._out = peers, book, out
        self.number = number
        self.locks = book.file(peers.fsid, number)
        self.requests: list[FcntlRequest] = []
        self.asks: list[PeerAsk] = []
        self.rights: dict[int, tuple[Spans, Spans]] = {}
        self.last = (0, LAST_BYTE)
        self.released = -inf
        self.eager = False
        self.until = 0.0

    def wanted(self, start: int, end: int, now: float) -> None:
        """A process of this node asks for a range."""
        self.last, self.eager = (start, end), now - self.released < GAP

    def lacking(self, start: int, end: int, exclusive: bool) -> list[int] | None:
        """The nodes that have yet to allow this lock; None while it is not known which there are."""
        if self._peers.nodes is None:
            return None
        found = []
        for node in self._peers.nodes:
            rights = self.rights.get(node)
            if rights is None or not spans.covers(rights[exclusive], start, end):
                if self._peers.spared(node, self.number):
                    self._gain(node, 0, LAST_BYTE, exclusive=True)
                else:
                    found.append(node)
        return found

    def finish(self, request: FcntlRequest, answer: bytes) -> None:
        """Take a request out of the line, with this answer."""
        for node in tuple(request.asked):
            self.withdraw(request, node)
        self.requests.remove(request)
        self._book.decide(request, answer)

    def withdraw(self, request: FcntlRequest, node: int) -> None:
        """Void what a node was asked for a request. It is asked anew if that is still needed."""
        if node in request.asked:
            serial = self._met(request, node)
            if request.wait:
                self._out.say(LockWord(Verb.DROP, node, request.fsid, serial, self.number))

    def hear(self, node: int, word: LockWord) -> None:
        """ASK, GIVE, BUSY or DROP."""
        if word.verb == Verb.ASK:
            insort(self.asks, PeerAsk(node, word, (word.value, node)), key=_PLACE)
        elif word.verb == Verb.DROP:
            self.asks = [ask for ask in self.asks if (ask.node, ask.word.serial) != (node, word.serial)]
        elif request := next((r for r in self.requests if r.asked.get(node) == word.serial), None):
            if word.verb == Verb.GIVE:
                self._given(request, node, word)
            elif request.wait:
                request.blocked.add(node)
            else:
                self._refuse(request, node, HeldLock(word.start, word.end, word.exclusive, word.pid))

    def settle(self, me: int, now: float) -> None:
        """Serve everybody who can be served, oldest first."""
        changed, gave = True, False
        while changed and (self.requests or self.asks):
            changed = False
            ahead = _Ahead([], set())
            line: list[FcntlRequest | PeerAsk] = [*self.requests, *self.asks]
            for one in sorted(line, key=_PLACE):
                if isinstance(one, PeerAsk):
                    if self._serve_ask(one, ahead.asking, now):
                        gave = changed = True
                elif one.answer is None:
                    changed |= self._serve_request(one, ahead, me, now)
        # An F_SETLK that is served within a turn does not make the turn begin anew.
        if not self.asks or (gave and now >= self.until):
            self.until = 0.0

    def _serve_request(self, r: FcntlRequest, ahead: _Ahead, me: int, now: float) -> bool:
        """Whether others may fare differently now."""
        if holder := self.locks.conflict(r.owner, r.start, r.end, r.exclusive):
            if not r.wait:
                self._refuse(r, me, holder)
            return False
        lacking = self.lacking(r.start, r.end, r.exclusive)
        if lacking == []:
            # The kernel cannot tell two threads apart that wait for the same: an answer written twice wakes both.
            for twin in [other for other in self.requests if other.raw == r.raw] if r.wait else [r]:
                self.finish(twin, r.raw)
            return True
        if r.wait:
            # A hundred processes that wait for the same range need one ask, not a hundred at each change of hands.
            if (wanted := (r.start, r.end, r.exclusive)) in ahead.awaited:
                return False
            ahead.awaited.add(wanted)
        if lacking is None or r.blocked:
            return False
        ahead.asking.append(r)
        unasked = [node for node in lacking if node not in r.asked]
        for node in unasked:
            r.asked[node], r.since = self._out.serial(), now
            what = (r.number, r.start, r.end, r.exclusive, r.wait, r.place[0])
            self._out.say(LockWord(Verb.ASK, node, r.fsid, r.asked[node], *what))
        return bool(unasked and self.asks)

    def _serve_ask(self, ask: PeerAsk, older: list[FcntlRequest], now: float) -> bool:
        """Whether it was given what it asks for."""
        word = ask.word
        if holder := self.locks.conflict(STRANGER, word.start, word.end, word.exclusive):
            if not ask.told:
                ask.told = True
                busy = LockWord(Verb.BUSY, ask.node, word.fsid, word.serial, word.number, *holder[:3], pid=holder.pid)
                # A waiter needs this word only to let younger asks pass. Of two nodes those are ours: the next one
                # brings it along, unless one is there already.
                held_up = self._peers.nodes != (ask.node,) or any(r.asked and _clash(r, word) for r in self.requests)
                self._out.say(busy, urgent=held_up or not word.wait)
            if not word.wait:
                self.asks.remove(ask)
            return False
        # A and B ask each other at once: if both gave way, they would do so for ever. But a request that waits for a
        # lock holds up nobody, since that lock's holder may need one more before it lets go.
        if (older and any(_clash(request, word) for request in older)) or (word.wait and self._our_turn(now)):
            return False
        self.asks.remove(ask)
        self._give(ask.node, word)
        return True

    def _our_turn(self, now: float) -> bool:
        if not self.eager or now - self.released >= GAP or any(request.asked for request in self.requests):
            return False
        self.until = self.until or now + TURN
        return now < self.until

    def _give(self, node: int, word: LockWord) -> None:
        """Give what is asked for, and all around it that this node is not likely to want.

        B's GIVE to A may be on its way while A gives to B, and no byte may then be in both. So who has requests gives
        no more than is asked for, and voids its own asks for that.
        """
        start, end = (word.start, word.end) if self.requests else self.locks.around(word.start, word.end)
        if self.last[1] < word.start:
            start = max(start, self.last[1] + 1)
        elif self.last[0] > word.end:
            end = min(end, self.last[0] - 1)
        self._lose(node, start, end, reading=word.exclusive)
        self._out.say(LockWord(Verb.GIVE, node, word.fsid, word.serial, word.number, start, end, word.exclusive))
        for request in self.requests:
            if _clash(request, word):
                self.withdraw(request, node)

    def _given(self, request: FcntlRequest, node: int, word: LockWord) -> None:
        self._gain(node, word.start, word.end, exclusive=word.exclusive)
        if request.blocked == {node}:
            # A and then B wait for C's lock, and A has let B pass meanwhile. They ask each other anew, so A is first.
            for other in self.rights.keys() - {node}:
                self._lose(other, request.start, request.end, reading=not request.exclusive)
        self._met(request, node)

    def _met(self, request: FcntlRequest, node: int) -> int:
        request.blocked.discard(node)
        return request.asked.pop(node)

    def _gain(self, node: int, start: int, end: int, *, exclusive: bool) -> None:
        rights = self.rights.get(node)
        if rights is None or len(rights[0]) + len(rights[1]) > 4 * MOST_RIGHTS:
            rights = self.rights[node] = ([], [])
        spans.add(rights[0], start, end)
        if exclusive:
            spans.add(rights[1], start, end)

    def _lose(self, node: int, start: int, end: int, *, reading: bool) -> None:
        """Give up the right to write in a range, and maybe that to read."""
        if rights := self.rights.get(node):
            spans.remove(rights[1], start, end)
            if reading:
                spans.remove(rights[0], start, end)

    def _refuse(self, request: FcntlRequest, node: int, holder: HeldLock) -> None:
        named = request.operation == GET
        self.finish(request, request.held_by(node, holder) if named else request.result(-errno.EAGAIN))
