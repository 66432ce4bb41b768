"""Ends the wait of a process that got a signal. Linux reports that as a cancel, and before 6.6 as a close. No I/O."""

import errno
from collections.abc import Generator
from typing import Any

from ocfs2_controld.plugins.plocks.file import LockedFile
from ocfs2_controld.plugins.plocks.questions import IsSignalled, ListLocks
from ocfs2_controld.plugins.plocks.records import ERESTARTSYS, LocalRequest, Steps
from ocfs2_controld.plugins.plocks.table import LockTable


def may_be_a_kill(file: LockedFile, close: LocalRequest) -> bool:
    """Whether a close may stand for a killed waiter: its owner waits, or has locks of another process."""
    held = file.locks.owners.get(close.owner)
    return bool((held and held[2] != close.pid) or file.queue.waiting_for(close.owner))


class Interruptions:
    """Handles the cancels and closes that end a wait. The caller then serves the file's other waiters.

    Attributes:
        kernel_cancels: the kernel is known to send cancels, so that a close is never anything but a close.
    """

    def __init__(self, table: LockTable) -> None:
        self.kernel_cancels = False
        self._table = table

    def cancel(self, file: LockedFile, r: LocalRequest) -> Steps:
        """Handle the kernel's request to cancel a wait.

        The kernel turns a cancel that succeeds into EINTR, whatever the signal and its handler.

        So the waiter gets ERESTARTSYS, and the cancel fails as if it had come too late. That cannot be done for one of
        two threads with the same request, since the reply may reach the other. lockd would answer it by an unlock.
        """
        self.kernel_cancels, reply = True, r.result(-errno.ENOENT)
        if waiter := file.queue.waiting_for(r.owner).get(r.lock):
            question = IsSignalled(r.pid)
            if not waiter.twins:
                yield question
            if question.answer:
                yield from file.finish(waiter, waiter.result(-ERESTARTSYS))
            else:
                file.cancel(waiter)
                reply = r.raw
        self._table.decide(r, reply)

    def close(self, file: LockedFile, r: LocalRequest) -> Generator[Any, None, bool]:
        """Handle a close that `may_be_a_kill`, on a kernel that reports a killed waiter in that way.

        That waiter may share an open file with its parent, whose locks must stay. After a real close the kernel no
        longer lists the owner's locks.

        Returns:
            Whether the locks have changed in a way that the journal does not show.
        """
        waiters = tuple(file.queue.waiting_for(r.owner).values())
        question = ListLocks(frozenset({(r.fsid, r.number)}))
        if r.owner in file.locks.owners:
            yield question
        for waiter in (waiter for waiter in waiters if waiter.pid == r.pid):
            # Usually it was killed, and the kernel drops this reply. But it may be a thread beside one that closes.
            yield from file.finish(waiter, waiter.result(-errno.EINTR))
            yield
        if question.answer and (kept := file.listed_ranges(r.owner, question.answer[r.fsid, r.number])):
            self._table.decide(r, r.result(-errno.EAGAIN))
            return (yield from file.unlock_all_but(r.owner, kept))  # it may have been granted its lock as it died
        yield from file.unlock(r, b"")
        return False
