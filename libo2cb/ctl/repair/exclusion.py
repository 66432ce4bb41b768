"""Keeps all nodes from mounting a volume, by holding its lockspace with a flag that no filesystem uses.

The kernels then refuse every other join, even while a daemon is down. And this node is a member of the volume's mount
group, so if it is cut off while fsck writes, it is fenced before another node can mount.
"""

import fcntl
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Self
from urllib.parse import quote

from libo2cb.kernel.dlm import user_lock
from libo2cb.tools.common import Failure


class Exclusion:
    """The right to check one volume. It is a context manager, and one process of a node can have it.

    A lockspace outlives a command that is killed. So a file in the run directory says that it is ours, and stays locked
    for as long as the command or its fsck runs. The next command releases what has been left.
    """

    def __init__(self, run: Path, lockspace: str) -> None:
        self._lockspace = lockspace
        self._file = os.open(run / f"fsck-{quote(os.fsencode(lockspace), safe='')}", os.O_RDWR | os.O_CREAT, 0o600)

    def __enter__(self) -> Self:
        try:
            fcntl.flock(self._file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failure("the volume is already being checked on this node: wait until that has ended") from None
        if os.fstat(self._file).st_size:
            user_lock.release_abandoned(self._lockspace)
            os.ftruncate(self._file, 0)
        return self

    def __exit__(self, *_: object) -> None:
        os.close(self._file)

    @contextmanager
    def held(self) -> Iterator[tuple[int, ...]]:
        """Hold the lockspace. Yields the descriptors that fsck has to inherit. Raises Failure."""
        with ExitStack() as stack:
            os.ftruncate(self._file, 1)
            stack.callback(os.ftruncate, self._file, 0)
            try:
                lock = stack.enter_context(user_lock.exclusive_lock(self._lockspace, "fsck", unmountable=True))
            except OSError as error:
                why = f"cannot keep the other nodes from the volume ({error.strerror})"
                raise Failure(f"{why}: one may just have mounted it, or begun a check; see ocfs2_ctl status") from None
            yield self._file, lock
