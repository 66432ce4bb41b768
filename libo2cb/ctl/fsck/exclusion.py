"""Keeps all nodes from mounting a volume, by holding its lockspace with a flag that no filesystem uses.

The kernels then refuse every other join, even while a daemon is down. And this node is a member of the volume's mount
group, so if it is cut off while fsck writes, it is fenced before another node can mount.
"""

import fcntl
import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final, Self

from libo2cb.command.common import Failure
from libo2cb.errors import ServiceUnavailable
from libo2cb.kernel.dlm import user_lock
from libo2cb.volumes import checks
from protocol.damage import Place

_LOCK_SECONDS: Final = 1.0
"""The daemon locks the file for a moment, to see whether a check runs."""


class Exclusion:
    """The right to check one volume. It is a context manager, and one process of a node can have it.

    A lockspace outlives a command that is killed. So a file in the run directory says that it is ours
    (volumes/checks.py). The next command releases what has been left.
    """

    def __init__(self, run: Path, lockspace: str) -> None:
        self._lockspace = lockspace
        self._file = os.open(checks.file_of(run, lockspace), os.O_RDWR | os.O_CREAT, 0o600)

    def __enter__(self) -> Self:
        until = time.monotonic() + _LOCK_SECONDS
        while True:
            with suppress(BlockingIOError):
                fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                break
            if time.monotonic() >= until:
                raise Failure("the volume is already being checked on this node: wait until that has ended")
            time.sleep(_LOCK_SECONDS / 10)
        if os.fstat(self._file).st_size:
            with suppress(ServiceUnavailable):  # without libdlm, the killed command has had no lockspace
                user_lock.release_abandoned(self._lockspace)
            os.ftruncate(self._file, 0)
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._file)

    @contextmanager
    def marked(self, volume: Place) -> Iterator[int]:
        """Show that the volume is being checked. Yields a descriptor that fsck has to inherit."""
        checks.mark(self._file, volume)
        try:
            yield self._file
        finally:
            os.ftruncate(self._file, 0)

    @contextmanager
    def held(self) -> Iterator[int]:
        """Hold the lockspace, within `marked`. Yields a descriptor that fsck has to inherit. Raises Failure."""
        with ExitStack() as stack:
            try:
                lock = stack.enter_context(user_lock.exclusive_lock(self._lockspace, "fsck", unmountable=True))
            except OSError as error:
                why = f"cannot keep the other nodes from the volume ({error.strerror})"
                raise Failure(f"{why}: one may just have mounted it, or begun a check; see ocfs2_ctl status") from None
            yield lock
