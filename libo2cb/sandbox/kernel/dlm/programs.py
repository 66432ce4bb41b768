"""Joining and leaving lockspaces on a sandbox node, as mount(2), umount(2) and LVM do in a real kernel.

Only one join or leave runs at a time across all lockspaces, and each waits indefinitely for the daemon's answer.
Killing the waiting program does not cancel a join: as on a real kernel, the lockspace is created when the answer comes.
A mount's lockspace is then left again, with its own uevent; any other remains until some program leaves it.
"""

import errno
import os
import select
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.tasks.processes import Process
from libo2cb.sandbox.inotify import DirectoryWatch
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.dlm.model import NAME_BYTES, DlmKernel
from libo2cb.sandbox.kernel.rules import refuse
from libo2cb.wording import shown

POLL_MILLISECONDS: Final = 1000
"""Polling interval in milliseconds, needed because a program's death causes no notification."""


def join(
    home: Path,
    lockspace: str,
    cluster: str | None = None,
    stack: str = "",
    *,
    new_only: bool = False,
    gfs2: bool = False,
) -> None:
    """Create or share a lockspace. Returns once this node has joined it.

    Args:
        home: the node's directory.
        lockspace: its name; for a volume, the UUID.
        cluster: the volume's cluster name; None if the program does not care.
        stack: the volume's cluster stack, for a mount.
        new_only: fail instead of sharing.
        gfs2: act as a GFS2 mount.

    Raises:
        OSError: the daemon refused, or the kernel did; see DlmKernel.join.
    """
    with joining(home, lockspace, cluster, stack, new_only=new_only, gfs2=gfs2):
        pass


@contextmanager
def joining(
    home: Path, lockspace: str, cluster: str | None, stack: str, *, new_only: bool, gfs2: bool = False
) -> Iterator[None]:
    """Join as `join` does, and leave again if the body raises."""
    at = DlmHome(home)
    name = lockspace.replace("/", "!")
    _call(at, "join", name, cluster=cluster, stack=stack, new_only=new_only, **({"gfs2": True} if gfs2 else {}))
    _until(at, lambda kernel: name not in kernel.spaces or kernel.spaces[name].ending or kernel.spaces[name].joined)
    space = at.current().spaces.get(name)
    if space is None:
        raise refuse(errno.ENODEV)  # the node was powered off, and this process is about to be killed
    if space.ending:
        at.change("end", name)
        raise refuse(-space.result)
    try:
        yield
    except Exception:
        leave(home, lockspace)
        raise
    at.change("took", name)


@contextmanager
def leaving(home: Path, lockspace: str) -> Iterator[None]:
    """Leave a mount's lockspace after the body has unmounted it, even if this process is killed in between."""
    me = Process.current()
    DlmHome(home).change("unmounting", lockspace, program=[me.pid, me.started])
    yield
    leave(home, lockspace)


def leave(home: Path, lockspace: str, *, withdraw: bool = False) -> None:
    """Leave a lockspace. Returns once the daemon has answered, or immediately if another program still uses it.

    With `withdraw` it leaves as GFS2 does after an error.

    Raises:
        OSError: EINVAL, the lockspace does not exist.
    """
    at = DlmHome(home)
    name = lockspace.replace("/", "!")
    _call(at, "leave", name, **({"withdraw": True} if withdraw else {}))
    _until(at, lambda kernel: name not in kernel.spaces or not kernel.spaces[name].waits)
    space = at.current().spaces.get(name)
    if space and space.ending:
        at.change("end", name)


def by_hand(home: Path, word: str, lockspace: str) -> None:
    """Run the user's `join` or `leave` command.

    Raises:
        KernelRefusal: it failed; the message says why.
    """
    what = f'lockspace "{shown(lockspace)}" on {home.name}'
    if DlmHome(home).mounted(lockspace):
        raise KernelRefusal(word, what, errno.EBUSY, why="it belongs to a mounted volume", do="unmount it")
    try:
        if word == "join":
            join(home, lockspace, new_only=True)
        else:
            leave(home, lockspace)
    except OSError as error:
        code = error.errno or errno.EIO
        why = {
            errno.EINVAL: f"a name has 1 to {NAME_BYTES} bytes" if word == "join" else "this node is not a member",
            errno.EEXIST: "this node is already a member",
            errno.EUNATCH: "ocfs2_controld is not running",
        }.get(code, "")
        raise KernelRefusal(word, what, code, why=why, do="" if why else "o2cb_sandbox status shows why") from None


def _call(home: DlmHome, call: str, name: str, **more: Any) -> None:
    """Wait until no other join or leave is in progress, then execute the call."""
    me = Process.current()
    while True:
        _until(home, lambda kernel: not kernel.blocked)
        try:
            home.change(call, name, program=[me.pid, me.started], **more)
        except OSError as refusal:
            if refusal.errno != errno.EAGAIN:
                raise
        else:
            return


def _until(home: DlmHome, true: Callable[[DlmKernel], bool]) -> None:
    """Wait until the kernel state satisfies a predicate."""
    home.make()
    watch = DirectoryWatch(os.fspath(home.kernel))
    try:
        poll = select.poll()
        poll.register(watch.fileno(), select.POLLIN)
        while not true(home.current()):
            poll.poll(POLL_MILLISECONDS)
            watch.drain()
    finally:
        watch.close()
