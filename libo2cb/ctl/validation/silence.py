"""Stops corosync for a drill, in a way that cannot outlast the command.

A SIGSTOP would stay in force if the command were killed. A process that is stopped through ptrace(2) runs on as soon
as its tracer has ended, whatever has ended it. Only corosync's main thread has to stop, because it passes the token.
"""

import ctypes
import os
import threading
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import contextmanager
from typing import Final

_DETACH, _SEIZE, _INTERRUPT = 17, 0x4206, 0x4207
_ALL_CHILDREN: Final = 0x40000000
"""__WALL, with which waitpid also reports a process that is only traced."""


@contextmanager
def stopped(pid: int, seconds: float) -> Iterator[threading.Event]:
    """Keep a process stopped within the context, for a limited time. Yields an event that is set once it runs.

    The tracer is a thread that does nothing else, so a hung disk or terminal cannot prolong that time.

    Raises:
        OSError: the process cannot be traced.
    """
    began: Future[None] = Future()
    release, released = threading.Event(), threading.Event()

    def trace() -> None:
        try:
            _ptrace(_SEIZE, pid)
            _ptrace(_INTERRUPT, pid)
            _, status = os.waitpid(pid, _ALL_CHILDREN)
            began.set_result(None)
            release.wait(seconds)
            # It may have stopped for a signal instead, which it must still get.
            _ptrace(_DETACH, pid, os.WSTOPSIG(status) if os.WIFSTOPPED(status) and not status >> 16 else 0)
        except OSError as error:
            if not began.done():
                began.set_exception(error)
        finally:
            released.set()

    tracer = threading.Thread(target=trace, name="tracer", daemon=True)
    tracer.start()
    try:
        began.result()
        yield released
    finally:
        release.set()
        tracer.join()


def _ptrace(request: int, pid: int, signal: int = 0) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.ptrace(ctypes.c_long(request), ctypes.c_long(pid), None, ctypes.c_void_p(signal)) == -1:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
