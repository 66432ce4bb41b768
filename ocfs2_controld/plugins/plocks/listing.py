"""POSIX locks for status and dlm_tool: counts, lists, and requests that wait for a daemon."""

from collections.abc import Iterator
from dataclasses import dataclass
from itertools import chain, islice
from typing import Final

from libo2cb.status.schema import PosixLocks
from ocfs2_controld.plugins.plocks.manager import LockManager
from ocfs2_controld.plugins.plocks.records import LocalRequest, Steps
from protocol.plocks import LockRecord, Verb

MAX_LISTED: Final = 20_000
"""The most locks of a lockspace that one node lists. That is more than dlm_tool can show."""


@dataclass(frozen=True, slots=True, order=True)
class ListedLock:
    """A lock that is held or waited for.

    Attributes:
        number: the file, as its filesystem numbers it.
        start: first byte.
        end: last byte.
        exclusive: a write lock.
        node: where its process runs.
        owner: that kernel's identifier of its owner. It is a kernel address, so only root may see it.
        waiting: it is not granted yet.
    """

    number: int
    start: int
    end: int
    exclusive: bool
    node: int
    pid: int
    owner: int
    waiting: bool


def counts(manager: LockManager, fsid: int, name: str) -> PosixLocks | None:
    """Return this node's counts for a lockspace, or None if it has no locks there."""
    usage, volume = manager.table.usage.get(fsid), manager.volumes.get(fsid)
    if not usage or not volume or not (usage.held or usage.waiting):
        return None
    only_awaited = sum([not file.locks.owners for file in volume.contended.values() if file.queue.local])
    only_awaited += sum([not volume.files[n].locks.owners for of, n in manager.table.lane_waiters if of == fsid])
    return PosixLocks(lockspace=name, held=usage.held, waiting=usage.waiting, files=usage.files + only_awaited)


def local_locks(manager: LockManager, fsid: int) -> Iterator[ListedLock]:
    """Return this node's locks and waiters in a lockspace, up to MAX_LISTED."""
    files = manager.volumes[fsid].files.values() if fsid in manager.volumes else ()
    locks = (
        ListedLock(file.number, start, end, exclusive, manager.local_node, pid, owner, waiting)
        for file in files
        if file.locks.owners or file.queue.local
        for waiting, (start, end, exclusive, pid, owner) in chain(
            ((False, lock) for lock in file.locks),
            ((True, r.lock) for first in file.queue.local if first.wait for r in (first, *first.twins)),
        )
    )
    in_lanes = (LocalRequest(raw) for (of, _), (_, _, raw) in manager.table.lane_waiters.items() if of == fsid)
    waiters = (ListedLock(r.number, r.start, r.end, True, manager.local_node, r.pid, r.owner, True) for r in in_lanes)
    return islice(chain(locks, waiters), MAX_LISTED)


def answer_list(manager: LockManager, node: int, question: LockRecord) -> Steps:
    """Answer another node's LIST with this node's locks and waiters."""
    head, count = (node, question.fsid, question.serial), 0
    for x in local_locks(manager, question.fsid):
        manager.out.add(
            LockRecord(Verb.LISTED, *head, x.number, x.start, x.end, x.exclusive, x.waiting, x.owner, x.pid)
        )
        count += 1
        yield
    manager.out.add(LockRecord(Verb.LIST_END, *head, value=count))


def from_record(node: int, record: LockRecord) -> ListedLock:
    """Return the lock that a LISTED describes."""
    return ListedLock(
        record.number, record.start, record.end, record.exclusive, node, record.pid, record.value, record.wait
    )


def unanswered(manager: LockManager, present: frozenset[int]) -> dict[tuple[int, int], float]:
    """Return, by lockspace and node, since when a request waits for that daemon; node 0 if the members are unknown.

    F_SETLKW counts only if the daemon is not on the channel, because waiting for a lock is what it is for.
    """
    found: dict[tuple[int, int], float] = {}
    for fsid, volume in manager.volumes.items():
        if volume.peers.nodes is None:
            requests = (request for file in volume.contended.values() for request in file.queue.local)
            if first := next(requests, None):
                found[fsid, 0] = first.since
            continue
        for node, asks in volume.peers.asks.items():
            if node not in present:
                found[fsid, node] = next(iter(asks.values())).since
        for request in manager.table.batches.get(fsid, ()):
            for node in request.asked:
                found.setdefault((fsid, node), request.since)
    return found
