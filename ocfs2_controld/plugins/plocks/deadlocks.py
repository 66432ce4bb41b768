"""Finds the request that would close a cycle of waiters on this node. It fails with EDEADLK, as on Linux. No I/O."""

from collections.abc import Generator
from itertools import islice
from typing import Final

from ocfs2_controld.plugins.plocks.held import MAX_COMPARED, HeldLock
from ocfs2_controld.plugins.plocks.questions import File, ListLocks
from ocfs2_controld.plugins.plocks.records import LocalRequest
from ocfs2_controld.plugins.plocks.table import LockTable

MAX_WAITERS: Final = 32
"""The most waiters that are followed for one request. Linux follows ten."""


def may_close_cycle(table: LockTable, request: LocalRequest) -> bool:
    """Whether a request could deadlock at all: somebody who holds a lock on its file is waiting too.

    This quick test spares most requests the search.
    """
    if len(table.waiters) == 1 or (locks := table.locks.get(request.fsid, {}).get(request.number)) is None:
        return False
    return len(locks.owners) > MAX_COMPARED or not table.waiters.keys().isdisjoint(locks.owners)


def closes_cycle(table: LockTable, request: LocalRequest) -> Generator[ListLocks, None, bool]:
    """Whether an F_SETLKW would wait for ever, for processes of this node.

    Linux reports no deadlock for the locks of open files (OFD), because any thread or process that shares the file may
    still unlock. A request does not say which kind it is, but the kernel's list does for the locks that are held.
    """
    if not (held := _cycle(table, request)):
        return False
    yield (question := ListLocks(frozenset(file for file, _ in held), frozenset(lock.pid for _, lock in held)))
    if (listed := question.answer) is None:
        return False
    for file, lock in held:
        there = [each for each in listed[file] if each.overlaps(lock.start, lock.end)]
        if any(each.is_ofd for each in there) or all(each.pid != lock.pid for each in there):
            return False
    return True


def _cycle(table: LockTable, request: LocalRequest) -> tuple[tuple[File, HeldLock], ...]:
    """Return the locks along a chain of waiters that leads back to the request's owner; empty if there is none."""
    chains: list[tuple[LocalRequest, tuple[tuple[File, HeldLock], ...]]] = [(request, ())]
    seen = {request.owner}
    for waiter, held in islice(chains, MAX_WAITERS):  # the list grows meanwhile
        locks = table.locks.get(waiter.fsid, {}).get(waiter.number)
        for lock in locks.conflicts(waiter.owner, waiter.start, waiter.end, waiter.exclusive) if locks else ():
            chain = (*held, ((waiter.fsid, waiter.number), lock))
            if lock.owner == request.owner:
                return chain
            if lock.owner in table.waiters and lock.owner not in seen:
                seen.add(lock.owner)
                chains.append((table.waiters[lock.owner], chain))
    return ()
