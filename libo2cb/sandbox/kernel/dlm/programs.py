"""Programs that make lockspaces on a sandbox node, and leave them: what mount(2), umount(2) and LVM do in a kernel.

One join or leave is under way at a time, over all lockspaces; each waits for the daemon's answer without limit. A
program that is killed while it waits does not end that: as on a real kernel, the lockspace is made when the answer
comes. That of a mount is then left again, with an event of its own; any other stands until somebody leaves it.
"""

import errno
import os
import select
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from libo2cb.errors import KernelRefusal
from libo2cb.kernel.inotify import DirectoryWatch
from libo2cb.kernel.processes import Process
from libo2cb.sandbox.kernel.dlm.home import DlmHome
from libo2cb.sandbox.kernel.dlm.model import NAME_BYTES, DlmKernel
from libo2cb.sandbox.kernel.rules import refuse
from libo2cb.wording import shown

LOOK: Final = 1000
"""Milliseconds between two looks while nothing changes: a program that died does not tell."""


def join(
    home: Path,
    lockspace: str,
    cluster: str | None = None,
    stack: str = "",
    *,
    new_only: bool = False,
    gfs2: bool = False,
) -> None:
    """Make a lockspace, or share it. Returns when this node has joined it.

    Args:
        home: the node's home.
        lockspace: its name; of a volume the UUID.
        cluster: that of the volume; None for a program that does not care.
        stack: label of the volume, for a mount.
        new_only: do not share.
        gfs2: as a mount of GFS2.

    Raises:
        OSError: the daemon's refusal; or the kernel's, see DlmKernel.join.
    """
    with joining(home, lockspace, cluster, stack, new_only=new_only, gfs2=gfs2):
        pass


@contextmanager
def joining(
    home: Path, lockspace: str, cluster: str | None, stack: str, *, new_only: bool, gfs2: bool = False
) -> Iterator[None]:
    """Join as `join` does. If what is done within fails, leave again."""
    at = DlmHome(home)
    name = lockspace.replace("/", "!")
    _call(at, "join", name, cluster=cluster, stack=stack, new_only=new_only, **({"gfs2": True} if gfs2 else {}))
    _until(at, lambda kernel: name not in kernel.spaces or kernel.spaces[name].ending or kernel.spaces[name].joined)
    space = at.look().spaces.get(name)
    if space is None:
        raise refuse(errno.ENODEV)  # the node has lost its power, and this process is about to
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
    """Leave a mount's lockspace after the unmount that is done within, also if this process is killed in between."""
    me = Process.current()
    DlmHome(home).change("unmounting", lockspace, program=[me.pid, me.started])
    yield
    leave(home, lockspace)


def leave(home: Path, lockspace: str, *, withdraw: bool = False) -> None:
    """Leave a lockspace. Returns when the daemon has let it go, or at once where another program still has it.

    With `withdraw` it leaves as GFS2 does after an error.

    Raises:
        OSError: EINVAL, it does not stand.
    """
    at = DlmHome(home)
    name = lockspace.replace("/", "!")
    _call(at, "leave", name, **({"withdraw": True} if withdraw else {}))
    _until(at, lambda kernel: name not in kernel.spaces or not kernel.spaces[name].waits)
    space = at.look().spaces.get(name)
    if space and space.ending:
        at.change("end", name)


def by_hand(home: Path, word: str, lockspace: str) -> None:
    """`join` or `leave`, as a person asks for it.

    Raises:
        KernelRefusal: with the reason.
    """
    what = f'lockspace "{shown(lockspace)}" on {home.name}'
    if DlmHome(home).mounted(lockspace):
        raise KernelRefusal(word, what, errno.EBUSY, why="it is that of a mounted volume", do="unmount it")
    try:
        if word == "join":
            join(home, lockspace, new_only=True)
        else:
            leave(home, lockspace)
    except OSError as error:
        code = error.errno or errno.EIO
        why = {
            errno.EINVAL: f"a name has 1 to {NAME_BYTES} bytes" if word == "join" else "this node is not in it",
            errno.EEXIST: "this node is in it already",
            errno.EUNATCH: "ocfs2_controld does not run",
        }.get(code, "")
        raise KernelRefusal(word, what, code, why=why, do="" if why else "o2cb_sandbox status says why") from None


def _call(home: DlmHome, call: str, name: str, **more: Any) -> None:
    """Make a call when no other join or leave is under way."""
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
    """Wait until something is true of the kernel."""
    home.make()
    watch = DirectoryWatch(os.fspath(home.kernel))
    try:
        poll = select.poll()
        poll.register(watch.fileno(), select.POLLIN)
        while not true(home.look()):
            poll.poll(LOOK)
            watch.changed()
    finally:
        watch.close()
