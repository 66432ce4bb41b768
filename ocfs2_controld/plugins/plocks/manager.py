"""State machine for cluster-wide POSIX locks. It does no I/O and reads no clock. It changes in place, for speed.

Each node knows only the locks of its own processes. It grants a lock when none of those conflicts and every other node
of the lockspace has given it the *right* to: a promise, for a range of a file, to hold no conflicting lock and to ask
before taking one. A node that does not use the file gives all of it. Rights are kept until somebody asks for them. So
no message is needed for a file that one node uses, for a file that all nodes only read, or for any unlock.

No table is replicated, because message order cannot decide a lock here. When A and B are partitioned, each may receive
its own last request and not the other's. Both would grant, and the partition can heal without a fence. Rights need only
that the records of one sender arrive in order; any of them may be lost.

A joining node and a restarted daemon have no rights, so they ask. A node is asked until the group table shows that it
has left or was fenced, and that is when its locks end.
"""

import errno
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Final

from libo2cb.engine.port import ChannelMembers, Reason
from ocfs2_controld.plugins.plocks.deadlocks import closes_cycle
from ocfs2_controld.plugins.plocks.file import LockedFile
from ocfs2_controld.plugins.plocks.interruptions import Interruptions
from ocfs2_controld.plugins.plocks.lane import Lane
from ocfs2_controld.plugins.plocks.outbox import Outbox
from ocfs2_controld.plugins.plocks.peers import Peers
from ocfs2_controld.plugins.plocks.records import (
    CANCEL,
    CLOSE,
    ERESTARTSYS,
    GET,
    LOCK,
    REQUEST,
    UNLOCK,
    LocalRequest,
    Steps,
)
from ocfs2_controld.plugins.plocks.table import LockTable
from protocol.plocks import ALL_NODES, HEAD, LAST_BYTE, RECORD_SIZE, LockRecord, Verb, unpack_record

IDLE_FILES: Final = 4096
"""Files of a lockspace whose rights are kept, at least, while nobody locks them."""
DECLINED, GRANTED, WAITING = 0, 1, 2
"""The results of `try_fast_path`. Plain numbers, because looking up a member of an enum is slow."""
_MAX_FAST_MESSAGE: Final = len(HEAD) + 32 * RECORD_SIZE  # the fast path cannot yield
_TICKS: Final = 1_000_000
"""Of Outbox.clock in a second."""
_ASK, _GIVE = Verb.ASK.value, Verb.GIVE.value
_FILE_VERBS: Final = frozenset({Verb.ASK, Verb.GIVE, Verb.BUSY, Verb.DROP})


@dataclass(slots=True)
class Volume:
    """A lockspace of this node.

    Attributes:
        files: by number.
        contended: those files that have waiters.
    """

    peers: Peers
    files: dict[int, LockedFile] = field(default_factory=dict)
    contended: dict[int, LockedFile] = field(default_factory=dict)


class LockManager:
    """POSIX locks on one node. After each step the caller stores and writes what `table` has, then sends `out`.

    Args:
        table: what the previous daemon has left. Call `resume` first.
        serial: see Outbox.
        refusing: fail every lock request with ENOLCK. Unlocks and other nodes are served as usual.
        epoch: the time of day at which `now` was 0. It only orders the waiters of different nodes.

    Attributes:
        volumes: by fsid.
        turns: the files in a turn. While there are any, `tick` is due after each GAP.
        lanes: by fsid and file. While there are any, `check_lanes` is due after each `lane.CHECK_INTERVAL`.
        interruptions: handles signals, and knows how the kernel reports them.
        needs_snapshot: the table has changed without journal entries. Nothing may be read before a snapshot is stored.
    """

    def __init__(
        self, table: LockTable, local_node: int, serial: int, *, refusing: bool = False, epoch: float = 0.0
    ) -> None:
        self.table = table
        self.local_node = local_node
        self.out = Outbox(serial)
        self.volumes: dict[int, Volume] = {}
        self.turns: dict[LockedFile, Volume] = {}
        self.lanes: dict[tuple[int, int], Lane] = {}
        self.interruptions = Interruptions(table)
        self.needs_snapshot = False
        self._clock_offset = int(epoch * _TICKS)
        self._refusing = refusing
        self._groups_known = False

    def resume(self, now: float) -> Steps:
        """Adopt the locks and open requests that the table already has."""
        for fsid, files in self.table.locks.items():
            volume = self._volume(fsid)
            for number in files:
                volume.files[number] = LockedFile(number, volume.peers, self.table, self.out)
                yield
        for r in map(LocalRequest, self.table.replayed):  # these processes may only now have got their reply
            if r.operation == LOCK and not r.exclusive and r.number in self.table.locks.get(r.fsid, ()):
                self.volumes[r.fsid].files[r.number].downgraders += (r.owner,)
        self.table.replayed = []
        for request in tuple(self.table.undecided.values()):
            yield from self._serve(request, now)
            yield

    # Requests from the kernel.

    def try_fast_path(self, raw: bytes, now: float) -> int:  # noqa: C901 (a call would cost too much here)
        """Serve a lock or unlock that decides no other request of this node, and does not need the wait queue.

        Returns:
            GRANTED if it has succeeded; its reply is the request itself. WAITING if it waits in a lane. After both,
            `out` may be due. DECLINED if nothing has changed; the caller then passes it to `handle_request`.
        """
        operation, exclusive, wait, flags, pid, fsid, number, start, end, owner = REQUEST.unpack(raw)
        volume = self.volumes.get(fsid)
        if volume is None or (file := volume.files.get(number)) is None or fsid in self.table.batches:
            return DECLINED
        queue, locks, quota = file.queue, file.locks, self.table.quota
        lane = self.lanes.get((fsid, number)) if self.lanes else None
        needs_queue = queue.local or (queue.remote and (queue.parked or now >= file.turn_end))
        if file.downgraders:
            file.owner_has_run(owner)
            needs_queue = needs_queue or (bool(file.downgraders) and operation == LOCK and not exclusive)
        if operation == UNLOCK:
            if flags and owner in locks.owners and locks.owners[owner][2] != pid:
                return DECLINED  # it may be no close, but a killed waiter
            if needs_queue or not quota.may_split(pid) or (lane and not lane.unlock(owner, start, end)):
                return DECLINED
            locks.unlock(owner, start, end)
            file.released_at = now
            return GRANTED
        allowed = operation == LOCK and not queue.local and not self._refusing and quota.may_lock(pid)
        if not allowed or (
            len(locks.owners) > (owner in locks.owners) and locks.conflict(owner, start, end, exclusive)
        ):
            return DECLINED
        missing = file.missing_rights(start, end, exclusive)
        was_reserved = lane is not None and bool(lane.reserved)
        if missing == [] and not needs_queue and (lane is None or lane.lock(start, end)):
            if not exclusive and owner in locks.owners:
                file.record_read_lock(owner, start, end)
            locks.lock(owner, start, end, exclusive, pid)
            result = GRANTED
        elif missing and wait and exclusive and (lane := lane or self._open_lane(volume, file, owner)):
            result = WAITING if lane.wait(raw, pid, start, end, missing) else DECLINED
        else:
            result = DECLINED
        if result:
            file.record_request(start, end, now, was_reserved)
        return result

    def handle_request(self, raw: bytes, now: float) -> Steps:
        """Handle a request that was read."""
        if self.lanes and (lane := self.lanes.get(REQUEST.unpack(raw)[5:7])):
            yield from self._close_lane(lane, now)
        request = self.table.add(raw)
        if request.operation == LOCK and not self.table.quota.may_lock(request.pid, extra=0):  # it is counted already
            self.table.decide(request, request.result(-errno.ENOLCK))
        else:
            yield from self._serve(request, now)

    def _serve(self, r: LocalRequest, now: float) -> Steps:
        if r.operation in (UNLOCK, CANCEL):
            yield from self._release(r, now)
        elif r.operation not in (LOCK, GET):
            self.table.decide(r, r.result(-errno.EINVAL))
        elif self._refusing or (self._groups_known and r.fsid not in self.volumes):
            self.table.decide(r, r.result(-errno.ENOLCK))
        elif r.wait and len(self.table.waiters) > 1 and (yield from closes_cycle(self.table, r)):
            self.table.decide(r, r.result(-errno.EDEADLK))
        else:
            volume = self._volume(r.fsid)
            if (file := volume.files.get(r.number)) is None:
                yield from self._drop_idle_files(volume)
                file = volume.files[r.number] = LockedFile(r.number, volume.peers, self.table, self.out)
            # A waiter behind a local one sends nothing, so only a clock can tell other nodes how old it is.
            self.out.clock = max(self.out.clock + 1, int(now * _TICKS) + self._clock_offset)
            r.place, r.since = (self.out.clock, self.local_node), now
            file.record_request(r.start, r.end, now)
            file.enqueue(r)
            yield from self._run_queue(volume, file, now)

    def _release(self, r: LocalRequest, now: float) -> Steps:
        """Handle an unlock, a close or a cancel."""
        volume = self.volumes.get(r.fsid)
        reply = r.result(-errno.ENOENT) if r.operation == CANCEL else b"" if r.flags & CLOSE else r.raw
        if volume is None or (file := volume.files.get(r.number)) is None:
            self.table.decide(r, reply)
            return
        if r.operation == CANCEL:
            yield from self.interruptions.cancel(file, r)
        elif reply and not self.table.quota.may_split(r.pid) and file.locks.splits(r.owner, r.start, r.end):
            self.table.decide(r, r.result(-errno.ENOENT))  # the kernel turns this into success; see quota.py
        elif r.flags & CLOSE and not self.interruptions.kernel_cancels:
            self.needs_snapshot |= yield from self.interruptions.close(file, r)
        else:
            yield from file.unlock(r, reply)
        file.released_at = now
        yield from self._run_queue(volume, file, now)

    def interrupt(self, requests: Iterable[LocalRequest], now: float) -> Steps:
        """End the waits of processes that have a signal to take, on a kernel that does not do so itself."""
        for r in requests:
            volume = self.volumes.get(r.fsid)
            if volume and (file := volume.files.get(r.number)) and r in file.queue.local and not r.twins:
                yield from file.finish(r, r.result(-ERESTARTSYS))
                yield from self._run_queue(volume, file, now)

    # Lockspace membership.

    def set_groups(self, peers: Mapping[int, tuple[int, ...] | None], now: float) -> Steps:
        """Set this node's lockspaces, each with the other nodes that may hold locks, or None if it is no member."""
        self._groups_known = True
        yield from self._close_lanes(now)
        for fsid in self.volumes.keys() - peers.keys():
            yield from self._remove_volume(fsid, now)
        for fsid, nodes in peers.items():
            volume = self._volume(fsid)
            if nodes == volume.peers.nodes:
                continue
            gone = set(volume.peers.nodes or ()) - set(nodes or ())
            were_unknown = volume.peers.nodes is None
            yield from volume.peers.set_members(nodes, volume.files)
            for file in volume.files.values() if gone else ():
                # While A is no member, B locks without asking it: B's promises are void when A comes back.
                for node in gone:
                    file.rights.pop(node, None)
                yield
            for file in tuple(volume.contended.values()):
                for request in tuple(file.queue.local if were_unknown else file.queue.asking):
                    for node in gone:
                        file.withdraw(request, node)
                    if not file.queue.is_follower(request):
                        file.queue.schedule(request)
                    yield
                yield from self._run_queue(volume, file, now)

    def _remove_volume(self, fsid: int, now: float) -> Steps:
        """Drop the locks of an unmounted volume. The closes that are still to come will find nothing."""
        volume = self.volumes[fsid]
        for file in volume.files.values():
            for request in tuple(file.queue.local):
                yield from file.finish(request, request.result(-errno.ENOLCK))
                yield
            for owner in tuple(file.locks.owners):
                file.locks.unlock(owner, 0, LAST_BYTE)
                self.needs_snapshot = True
                yield
            file.relocking = False
            yield from file.queue.released([0, LAST_BYTE + 1], 0, LAST_BYTE, file.locks)
            yield from self._run_queue(volume, file, now)
        del self.volumes[fsid]
        self.table.forget(fsid)

    # The CPG channel.

    def handle_members(self, event: ChannelMembers, now: float) -> Steps:
        """Handle daemons that joined or left the channel."""
        present = {member.node for member in event.members}
        if self.local_node not in present:
            self.disconnected()
            return
        for volume in self.volumes.values():
            for member, reason in (*event.left, *event.joined):
                if reason in (Reason.PROCDOWN, Reason.LEAVE) and member.node not in present:
                    volume.peers.daemon_ended(member.node)
                else:
                    volume.peers.forget_files(member.node)
        yield from self.resync(now)

    def disconnected(self) -> None:
        """Handle the loss of the channel: other nodes may now take files without this daemon noticing."""
        for volume in self.volumes.values():
            for node in volume.peers.nodes or ():
                volume.peers.forget_files(node)

    def resync(self, now: float) -> Steps:
        """Have every node ask again, because records may have been lost."""
        yield from self._close_lanes(now)
        self.out.add(LockRecord(Verb.HELLO))
        for volume, file in self._contended():
            yield from self._void_asks(file, None)
            yield from self._run_queue(volume, file, now)

    def try_fast_message(self, node: int, message: bytes) -> bytes:  # noqa: C901 (one case per verb)
        """Serve the leading records of another node's message that are for lanes, or not for this node.

        Returns:
            A message with the remaining records, for `handle_message`; empty if there are none.
        """
        at, size = len(HEAD), len(message)
        if not self.lanes or size > _MAX_FAST_MESSAGE or (size - at) % RECORD_SIZE or not message.startswith(HEAD):
            return message
        while at < size:
            verb, to, fsid, serial, number, start, end, exclusive, wait, time, _ = unpack_record(message, at)
            if to == ALL_NODES or not start <= end <= LAST_BYTE or time > LAST_BYTE:
                break
            if verb == _ASK and time > self.out.clock:
                self.out.clock = time
            if to != self.local_node:
                served = True
            elif (lane := self.lanes.get((fsid, number))) is None:
                break
            elif verb == _GIVE:
                served = exclusive and lane.handle_give(node, serial, start, end)
            elif verb == _ASK:
                self.volumes[fsid].peers.record_use(node, number)
                served = exclusive and wait and lane.handle_ask(node, serial, start, end, time)
            elif verb == Verb.BUSY:
                served = lane.handle_busy(node, serial)
            else:
                served = verb == Verb.DROP and lane.handle_drop(node, serial)
            if not served:
                break
            at += RECORD_SIZE
        return HEAD + message[at:] if at < size else b""

    def handle_message(self, node: int, records: Iterable[LockRecord], now: float) -> Steps:
        """Handle another node's message."""
        touched: dict[LockedFile, Volume] = {}
        for record in records:
            if record.verb == Verb.ASK:
                # All nodes follow the fastest clock. So a wrong one neither starves a node nor upsets the order.
                self.out.clock = max(self.out.clock, record.value)
                self._clock_offset = max(self._clock_offset, record.value - int(now * _TICKS))
            if record.to not in (self.local_node, ALL_NODES):
                continue
            if record.verb in _FILE_VERBS:
                if lane := self.lanes.get((record.fsid, record.number)):
                    yield from self._close_lane(lane, now)
                self._handle_file_record(node, record, touched)
            elif record.verb == Verb.HELLO:
                yield from self._close_lanes(now)
                yield from self._handle_hello(node, touched)
            elif volume := self.volumes.get(record.fsid):
                yield from volume.peers.handle_record(node, record, volume.files)
            yield
        for file, volume in touched.items():
            yield from self._run_queue(volume, file, now)

    def _handle_file_record(self, node: int, record: LockRecord, touched: dict[LockedFile, Volume]) -> None:
        volume = self.volumes.get(record.fsid)
        if volume and record.verb == Verb.ASK:
            volume.peers.record_use(node, record.number)
        if volume and (file := volume.files.get(record.number)):
            file.handle_record(node, record)
            touched[file] = volume
        elif record.verb == Verb.ASK:
            self.out.add(LockRecord(Verb.GIVE, node, record.fsid, record.serial, record.number, 0, LAST_BYTE, True))

    def _handle_hello(self, node: int, touched: dict[LockedFile, Volume]) -> Steps:
        for volume in self.volumes.values():
            volume.peers.query_files(node)
        touched.update((file, volume) for volume, file in self._contended())
        for file in touched:  # also those that got their first waiter in this very message
            yield from self._void_asks(file, node)
            yield

    def _void_asks(self, file: LockedFile, node: int | None) -> Steps:
        """Drop the ASKs to and from one node, or all nodes."""
        for theirs in tuple(file.queue.remote.values()):
            if node in (None, theirs.node):
                file.queue.remove(theirs, file.locks)
            yield
        for ours in tuple(file.queue.asking):
            for asked in tuple(ours.asked) if node is None else (node,):
                file.withdraw(ours, asked)
            file.queue.schedule(ours)
            yield

    # Lanes.

    def check_lanes(self, now: float) -> Steps:
        """Close the lanes that have stalled."""
        for lane in tuple(self.lanes.values()):
            if lane.has_stalled():
                yield from self._close_lane(lane, now)
            yield

    def _open_lane(self, volume: Volume, file: LockedFile, owner: int) -> Lane | None:
        if not Lane.fits(file, owner):
            return None
        volume.contended.pop(file.number, None)
        lane = Lane(file, volume.peers, self.table, self.out)
        self.lanes[lane.key] = lane
        return lane

    def _close_lane(self, lane: Lane, now: float) -> Steps:
        self.lanes.pop(lane.key).close(self.local_node, now)
        yield from self._run_queue(self.volumes[lane.key[0]], lane.file, now)

    def _close_lanes(self, now: float) -> Steps:
        for lane in tuple(self.lanes.values()):
            yield from self._close_lane(lane, now)

    # Timers and housekeeping.

    def tick(self, now: float) -> Steps:
        """End the turns that are over."""
        for file, volume in tuple(self.turns.items()):
            yield from self._run_queue(volume, file, now)

    def drop_idle_files(self) -> Steps:
        """Free the memory of files that are no longer locked."""
        for volume in self.volumes.values():
            yield from self._drop_idle_files(volume)

    def _drop_idle_files(self, volume: Volume) -> Steps:
        """Keep the IDLE_FILES that were unlocked last. Wait until enough are idle to pay for the scan."""
        fsid = volume.peers.fsid
        in_use = len(volume.contended) + (usage.files if (usage := self.table.usage.get(fsid)) else 0)
        if len(volume.files) < 2 * max(IDLE_FILES, in_use):
            return
        idle = []
        for file in volume.files.values():
            if not (file.locks.owners or file.has_waiters or (fsid, file.number) in self.lanes):
                idle.append(file)
            yield
        for file in sorted(idle, key=attrgetter("released_at"), reverse=True)[IDLE_FILES:]:
            del volume.files[file.number], self.table.locks[fsid][file.number]
            if volume.peers.nodes:
                self.out.add(LockRecord(Verb.UNUSED, ALL_NODES, fsid, number=file.number))
            yield

    def _run_queue(self, volume: Volume, file: LockedFile, now: float) -> Steps:
        yield from file.run_queue(self.local_node, now)
        if file.has_waiters:
            volume.contended[file.number] = file
        else:
            volume.contended.pop(file.number, None)
        if file.turn_end > now:
            self.turns[file] = volume
        else:
            self.turns.pop(file, None)
        yield

    def _contended(self) -> Iterable[tuple[Volume, LockedFile]]:
        return ((volume, file) for volume in self.volumes.values() for file in tuple(volume.contended.values()))

    def _volume(self, fsid: int) -> Volume:
        return self.volumes.get(fsid) or self.volumes.setdefault(fsid, Volume(Peers(fsid, self.out)))
