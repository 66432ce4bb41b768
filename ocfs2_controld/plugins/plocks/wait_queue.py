"""The requests that wait for one file, arranged so that an event wakes only those that it may let through. No I/O.

Without this, each unlock would examine every waiter, and serving n waiters would cost n squared. Two things prevent it:

Parking. A waiter that conflicts with a local lock is parked on one byte of the conflict, and sleeps until that byte is
released. The waiters on a byte are woken one at a time, oldest first, until one of them has locked it again.

Crowds. Of the local waiters for the same range and mode, only the oldest is examined, so a crowd asks other nodes only
once. Whatever blocks the oldest also blocks the others, provided that their owners hold nothing in that range. So a
request follows a crowd only on that condition, and leaves it when its owner makes another request for the file.
"""

from bisect import bisect_left, insort
from collections import OrderedDict
from collections.abc import Iterable
from heapq import heappop, heappush

from ocfs2_controld.plugins.plocks import spans
from ocfs2_controld.plugins.plocks.held import REMOTE, FileLocks, HeldLock
from ocfs2_controld.plugins.plocks.records import LocalRequest, RemoteRequest, Steps, Waiter
from ocfs2_controld.plugins.plocks.spans import Spans


def _roundest(start: int, end: int) -> int:
    """Return the byte of a range with the most trailing zero bits. Overlapping ranges tend to share it."""
    low_bits = ((start - 1) ^ end).bit_length() - 1
    return end >> low_bits << low_bits if start else 0


class WaitQueue:
    """The waiters of one file.

    Attributes:
        local: this node's requests, oldest first, without their twins.
        remote: other nodes' requests, by node and serial.
        asking: the local requests that have an ASK outstanding.
        deferred: the remote requests that no lock blocks, but that must let a local process go first.
        parked: waiters by `2 * byte + exclusive`, each list oldest first.
    """

    __slots__ = ("_by_owner", "_crowds", "_keys", "_ready", "asking", "deferred", "local", "parked", "remote")

    def __init__(self) -> None:
        self.local: dict[LocalRequest, None] = {}
        self.remote: dict[tuple[int, int], RemoteRequest] = {}
        self.asking: dict[LocalRequest, None] = {}
        self.deferred: dict[Waiter, None] = {}
        self.parked: dict[int, list[Waiter]] = {}
        self._keys: list[int] = []  # of `parked`, sorted
        self._ready: list[tuple[tuple[int, int], Waiter]] = []  # a heap
        self._by_owner: dict[int, dict[HeldLock, LocalRequest]] = {}  # F_SETLKW only
        self._crowds: dict[tuple[int, int, bool], OrderedDict[LocalRequest, None]] = {}

    def add_local(self, request: LocalRequest, locks: FileLocks) -> None:
        """Add a request of this node."""
        lock, own = request.lock, self._by_owner.get(request.owner, {})
        if request.wait and lock in own:
            # The kernel cannot tell apart two threads that wait for the same lock: a reply written twice wakes both.
            own[lock].twins.append(request)
            return
        if len(own) == 1:
            for earlier in own.values():
                self._leave_crowd(earlier)
                self.schedule(earlier)
        self.local[request] = None
        if request.wait:
            self._by_owner.setdefault(request.owner, own)[lock] = request
            if len(own) == 1 and not locks.held_by(request.owner, request.start, request.end):
                crowd = self._crowds.setdefault(lock[:3], OrderedDict())
                crowd[request] = None
                if len(crowd) > 1:
                    return
        self.schedule(request)

    def add_remote(self, request: RemoteRequest, locks: FileLocks) -> None:
        """Add a request of another node."""
        if repeated := self.remote.get((request.node, request.serial)):
            self.remove(repeated, locks)
        self.remote[request.node, request.serial] = request
        self.schedule(request)

    def remove(self, waiter: Waiter, locks: FileLocks) -> None:
        """Remove a waiter, and wake the one behind it if that may now proceed."""
        waiter.scheduled = False
        if isinstance(waiter, RemoteRequest):
            del self.remote[waiter.node, waiter.serial]
            self.deferred.pop(waiter, None)
        elif isinstance(waiter, LocalRequest):
            del self.local[waiter]
            if waiter.wait:
                own = self._by_owner[waiter.owner]
                del own[waiter.lock]
                if not own:
                    del self._by_owner[waiter.owner]
                self._leave_crowd(waiter)
        if (key := self.unpark(waiter)) is not None:
            self.wake(key, locks)

    def waiting_for(self, owner: int) -> dict[HeldLock, LocalRequest]:
        """Return an owner's F_SETLKW requests."""
        return self._by_owner.get(owner, {})

    def is_follower(self, request: LocalRequest) -> bool:
        """Return whether a request waits behind an older one for the same range and mode."""
        crowd = self._crowds.get((request.start, request.end, request.exclusive), ())
        return request in crowd and next(iter(crowd)) is not request

    def schedule(self, waiter: Waiter) -> None:
        """Have a waiter examined in the next pass over the queue."""
        if not waiter.scheduled:
            waiter.scheduled = True
            heappush(self._ready, (waiter.place, waiter))

    def next_scheduled(self) -> Waiter | None:
        """Take the oldest waiter that is to be examined."""
        while self._ready:
            _, waiter = heappop(self._ready)
            if waiter.scheduled:
                waiter.scheduled = False
                return waiter
        return None

    def park(self, waiter: Waiter, holder: HeldLock) -> None:
        """Let a waiter sleep until a byte that it shares with this lock is released."""
        byte = _roundest(max(waiter.start, holder.start), min(waiter.end, holder.end))
        key = waiter.parked_on = 2 * byte + waiter.exclusive
        if key not in self.parked:
            insort(self._keys, key)
        insort(self.parked.setdefault(key, []), waiter)

    def unpark(self, waiter: Waiter) -> int | None:
        """End a waiter's sleep on a byte. Return that byte's key, which the caller must pass to `wake`."""
        key, waiter.parked_on = waiter.parked_on, None
        if key is not None:
            parked = self.parked[key]
            del parked[parked.index(waiter, bisect_left(parked, waiter))]
            self._drop_if_empty(key)
        return key

    def wake(self, key: int, locks: FileLocks) -> int:
        """Schedule the waiters on one byte that may proceed. Return the next key that may need the same."""
        if (parked := self.parked.get(key)) is None:
            return key + 1
        byte, exclusive = key >> 1, bool(key & 1)
        if (holder := locks.conflict(REMOTE, byte, byte, exclusive)) is None:
            self.schedule(parked[0])
        elif second := locks.conflict(holder.owner, byte, byte, exclusive):
            return 2 * (min(holder.end, second.end) + 1)
        else:  # the only holder does not block its own requests
            own = self.waiting_for(holder.owner)
            candidates: Iterable[Waiter] = parked if len(parked) < len(own) else own.values()
            if unblocked := [each for each in candidates if each.parked_on == key and each.owner == holder.owner]:
                for waiter in unblocked:
                    waiter.parked_on = None
                    self.schedule(waiter)
                parked[:] = [each for each in parked if each.parked_on is not None]
                self._drop_if_empty(key)
        return key + 1

    def released(self, ranges: Spans, start: int, end: int, locks: FileLocks) -> Steps:
        """Wake waiters after an owner has unlocked or converted what it held of `ranges` between two bytes."""
        for first, last in spans.each(ranges):
            key, last_key = 2 * max(first, start), 2 * min(last, end) + 1
            while (at := bisect_left(self._keys, key)) < len(self._keys) and self._keys[at] <= last_key:
                key = self.wake(self._keys[at], locks)
                yield
            yield

    def _drop_if_empty(self, key: int) -> None:
        if not self.parked[key]:
            del self.parked[key], self._keys[bisect_left(self._keys, key)]

    def _leave_crowd(self, request: LocalRequest) -> None:
        key = (request.start, request.end, request.exclusive)
        if (crowd := self._crowds.get(key)) and request in crowd:
            was_first = next(iter(crowd)) is request
            del crowd[request]
            if not crowd:
                del self._crowds[key]
            elif was_first:
                self.schedule(next(iter(crowd)))
