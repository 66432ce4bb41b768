"""/dev/dlm_plock and the journal: requests come in and answers go out such that the daemon may be killed anywhere."""

import os
from collections.abc import Callable
from io import FileIO
from typing import Final

from libo2cb.errors import IoError
from libo2cb.wording import os_words
from ocfs2_controld.plugins.plocks.journal import LockJournal
from ocfs2_controld.plugins.plocks.manager import LockMind
from ocfs2_controld.plugins.plocks.records import CLOSE, FLAGS_AT
from ocfs2_controld.plugins.plocks.table import LockBook

DEVICE: Final = "/dev/dlm_plock"
SLICE: Final = 0.005
"""Seconds for which requests are read in one go; then others have the loop."""
CLOCKED: Final = 8
"""Requests for one look at the clock, which on some machines costs as much as a request."""


def open_device() -> int:
    """A descriptor of the kernel's device, whose calls never wait.

    Raises:
        IoError: it cannot be had.
    """
    try:
        return os.open(DEVICE, os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
    except OSError as error:
        says = f"cannot be opened: {os_words(error)}"
        raise IoError(DEVICE, says=says, do="run this daemon as root, after modprobe dlm") from error


class LockDevice:
    """The device, with the book of what was read from it.

    Args:
        fd: the device; closed with this.
        journal: where the book is kept.

    Attributes:
        trouble: why the journal cannot be made anew; empty while it can.
    """

    def __init__(self, fd: int, journal: LockJournal) -> None:
        self.fd = fd
        self.book = LockBook()
        self.trouble = ""
        self._file = FileIO(fd, "r+")
        self._journal = journal

    def take_over(self) -> None:
        """Go on where a predecessor has ended.

        Raises:
            IoError, OSError: its journal cannot be used.
        """
        try:
            self.book.replay(self._journal.found())
        except (KeyError, ValueError) as error:
            why = "it answers a request that it does not have" if isinstance(error, KeyError) else error
            raise IoError(
                str(self._journal.path),
                says=f"does not tell which POSIX locks this node holds: {why}",
                do="start the release that wrote it, or reboot this node; remove it only if no volume is mounted here",
            ) from error
        self.flush()
        self._sum_up()

    def may_read(self, mind: LockMind) -> bool:
        """Whether one more request can be taken. The journal always has room for the answers to all that were."""
        if mind.outdated or self._journal.room < len(self.book.undecided) + 2:
            try:
                self._sum_up()
            except OSError as error:
                self.trouble = f"{self._journal.path} cannot be written: {os_words(error)}"
                return False
            mind.outdated, self.trouble = False, ""
        return not self.book.full

    def serve(self, mind: LockMind, clock: Callable[[], float]) -> bool:
        """Read requests and answer them, for a moment; whether more can be taken."""
        journal, read_into, write = self._journal, self._file.readinto, self._file.write
        now, served = clock(), 0
        until = now + SLICE
        while self.may_read(mind):
            if now > until or (raw := journal.read(read_into)) is None:
                return True
            if mind.at_once(raw, now):
                journal.done()
                if not raw[FLAGS_AT] & CLOSE:
                    write(raw)
            else:
                mind.request(raw, now)
                self.flush()
            served += 1
            if not served % CLOCKED:
                now = clock()
        return False

    def flush(self) -> None:
        """Note what was decided, and then tell the kernel."""
        book = self.book
        if book.entries:
            self._journal.note(book.entries)
            book.entries.clear()
        for answers in book.writes:
            os.writev(self.fd, answers)
        book.writes.clear()

    def close(self) -> None:
        """Requests wait in the kernel, and in the journal, for a successor."""
        self._file.close()
        self._journal.close()

    def _sum_up(self) -> None:
        self._journal.rewrite(list(self.book.summary()))
        self.book.summed_up()
