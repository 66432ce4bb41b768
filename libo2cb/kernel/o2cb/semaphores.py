"""Reference counts of heartbeat regions, kept in System V semaphores so that they last until reboot.

The classic stack's tools count the users of each region in a set of two semaphores. Both their `ocfs2_hb_ctl -I -u
UUID` and ours print the count ("UUID: 2 refs"). With a user-space stack those tools count nothing. There ocfs2_controld
uses the sets for regions that were started manually, since its successor could learn of them from no other kernel
state.

    key     CRC-32 (zlib's) of the UUID as 32 upper-case hex digits
    set     two semaphores, mode 000: root only
    sem 0   a mutex: lock waits for 0 and adds 1 atomically, unlock subtracts 1; both are undone on exit
    sem 1   the count: plus or minus 1, undone when the caller exits unless it is persistent
    at 0    the set is removed, under the mutex. Waiters get EIDRM and look the set up again.
"""

import contextlib
import ctypes
import errno as errnos
import os
import time
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final, Protocol

from libo2cb.errors import BadSem, NoSem, O2cbError, RegionInUse
from libo2cb.kernel.verbose import Scope, verbosef

MUTEX_SECONDS: Final = 5.0
"""How long to wait for the mutex of a set. ocfs2-tools holds it while removing a region."""
MAX_VALUE: Final = 32767
"""The kernel's maximum semaphore value."""

_IPC_CREAT: Final = 0o1000
_IPC_RMID: Final = 0
_GETVAL: Final = 12
_UNDO: Final = 0x1000
_NOWAIT: Final = 0o4000
_MUTEX: Final = 0
_COUNT: Final = 1
_SIZE: Final = 2


class RegionRefs(Protocol):
    """Region reference counts kept in the kernel. Calls may block, so run them in a thread."""

    def count(self, region: str) -> int:
        """Return a region's reference count, or 0 if it has none.

        Raises:
            O2cbError: the count cannot be read.
        """

    def keep(self, region: str, count: int) -> None:
        """Set a region's reference count. It outlives this process.

        Raises:
            O2cbError: the count cannot be changed.
        """


class NoRefs:
    """A RegionRefs that counts nothing."""

    def count(self, region: str) -> int:  # noqa: ARG002 (named as in RegionRefs)
        """Return 0."""
        return 0

    def keep(self, region: str, count: int) -> None:
        """Do nothing."""


class _SemBuf(ctypes.Structure):
    _fields_ = (("number", ctypes.c_ushort), ("operation", ctypes.c_short), ("flags", ctypes.c_short))


class _TimeSpec(ctypes.Structure):
    _fields_ = (("seconds", ctypes.c_long), ("nanoseconds", ctypes.c_long))


def key_of(region: str) -> int:
    """Return the unsigned IPC key for a region's UUID, which may be in upper or lower case."""
    return zlib.crc32(region.upper().encode("ascii", "surrogateescape"))


class RegionSemaphores:
    """RegionRefs on the semaphores of this process's IPC namespace.

    Args:
        mutex_seconds: how long to wait for the mutex of a set.
    """

    def __init__(self, mutex_seconds: float = MUTEX_SECONDS) -> None:
        self._mutex_seconds = mutex_seconds
        self._libc = ctypes.CDLL(None, use_errno=True)

    def count(self, region: str) -> int:
        """Return a region's reference count. Unlike ocfs2-tools, it does not create a missing set.

        Raises:
            BadSem: the set cannot be read.
        """
        while True:
            found = self._find(region, create=False)
            if found is None:
                return 0
            with contextlib.suppress(_GoneError):
                return self._value(region, found)

    def get(self, region: str, *, persist: bool = True) -> int:
        """Take one reference.

        Args:
            region: its UUID.
            persist: whether the reference outlives this process.

        Returns:
            The new count.

        Raises:
            BadSem: a system call failed.
            NoSem: another process removed the set without taking its mutex.
            RegionInUse: waiting for the mutex timed out.
        """
        with self._locked(region) as found:
            self._change(region, found, 1, undo=not persist)
            return self._value(region, found)

    def put(self, region: str, *, persist: bool = True) -> int:
        """Release one reference. As in ocfs2-tools, it is not an error if there is none.

        Args:
            region: its UUID.
            persist: the value that was passed to `get`.

        Returns:
            The remaining count; at 0 the set is removed.

        Raises:
            BadSem: a system call failed.
            NoSem: another process removed the set without taking its mutex.
            RegionInUse: waiting for the mutex timed out.
        """
        with self._locked(region) as found:
            count = self._value(region, found)
            if count:
                self._change(region, found, -1, undo=not persist)
                count -= 1
            if not count:
                self._remove(region, found)
            return count

    def keep(self, region: str, count: int) -> None:
        """Set the reference count, persistently.

        Raises:
            BadSem: a system call failed, or the count is outside 0 to LARGEST.
            NoSem: another process removed the set without taking its mutex.
        """
        if not 0 <= count <= MAX_VALUE:
            says, why = f"cannot be set to {count}", f"a semaphore holds 0 to {MAX_VALUE}"
            raise BadSem(f"the reference count of filesystem {region}", says=says, why=why)
        if not count and self._find(region, create=False) is None:
            return
        with self._locked(region) as found:
            now = self._value(region, found)
            if count != now:
                self._change(region, found, count - now, undo=False)
            if not count:
                self._remove(region, found)

    # System calls.

    def _find(self, region: str, *, create: bool) -> int | None:
        """Return the id of a region's semaphore set, or None if there is none."""
        key = ctypes.c_int(key_of(region) - (1 << 32) if key_of(region) >> 31 else key_of(region))
        found = self._libc.semget(key, _SIZE, _IPC_CREAT if create else 0)
        code = ctypes.get_errno()
        self._trace("semget", f"{key_of(region):#010x}", result=found if found >= 0 else OSError(code, ""))
        if found >= 0:
            return int(found)
        if code == errnos.ENOENT:
            return None
        raise self._bad(region, "cannot be obtained", code)

    @contextmanager
    def _locked(self, region: str) -> Iterator[int]:
        """Yield a region's set with its mutex held. Creates a missing set, and retries if it is removed meanwhile."""
        deadline = time.monotonic() + self._mutex_seconds
        while True:
            found = self._find(region, create=True)
            assert found is not None  # noqa: S101 (created if it was missing)
            with contextlib.suppress(_GoneError):
                self._lock(region, found, deadline)
                break
        try:
            yield found
        except _GoneError as gone:
            subject = f"the reference count of filesystem {region}"
            raise NoSem(
                subject, says="was removed by a process that did not hold its lock", do="find out what runs ipcrm"
            ) from gone
        finally:
            # The block may have removed the set, and the mutex with it.
            with contextlib.suppress(_GoneError):
                self._operate(region, found, [(_MUTEX, -1, _UNDO)])

    def _lock(self, region: str, found: int, deadline: float) -> None:
        left = deadline - time.monotonic()
        try:
            self._operate(region, found, [(_MUTEX, 0, _UNDO), (_MUTEX, 1, _UNDO)], max(0.0, left))
        except _WaitedError:
            raise RegionInUse(
                f"the reference count of filesystem {region}",
                says=f"has been locked by another program for {self._mutex_seconds:g} s",
                do="find the ocfs2 tool that hangs (ps axl), and kill it",
            ) from None

    def _value(self, region: str, found: int) -> int:
        value = self._libc.semctl(found, _COUNT, _GETVAL)
        if value < 0:
            self._failed(region, "cannot be read")
        return int(value)

    def _change(self, region: str, found: int, by: int, *, undo: bool) -> None:
        self._operate(region, found, [(_COUNT, by, _NOWAIT | (_UNDO if undo else 0))])

    def _remove(self, region: str, found: int) -> None:
        if self._libc.semctl(found, 0, _IPC_RMID) < 0:
            with contextlib.suppress(_GoneError):
                self._failed(region, "cannot be removed")
        self._trace("semctl", found, "IPC_RMID")

    def _operate(
        self, region: str, found: int, operations: list[tuple[int, int, int]], seconds: float | None = None
    ) -> None:
        array = (_SemBuf * len(operations))(*(_SemBuf(*operation) for operation in operations))
        while True:
            limit = None if seconds is None else _TimeSpec(int(seconds), int(seconds % 1 * 1e9))
            result = self._libc.semtimedop(found, array, len(operations), limit and ctypes.byref(limit))
            if result == 0:
                return
            if ctypes.get_errno() == errnos.EINTR:
                continue
            if ctypes.get_errno() == errnos.EAGAIN and seconds is not None:
                raise _WaitedError
            self._failed(region, "cannot be changed")

    def _failed(self, region: str, says: str) -> None:
        """Raise the exception for the errno of the last call."""
        code = ctypes.get_errno()
        if code in (errnos.EIDRM, errnos.EINVAL):
            raise _GoneError
        raise self._bad(region, says, code)

    def _bad(self, region: str, says: str, code: int) -> O2cbError:
        do = "run this as root" if code in (errnos.EACCES, errnos.EPERM) else "see ipcs -s, and the limits in ipcs -ls"
        return BadSem(f"the reference count of filesystem {region}", says=says, why=os.strerror(code), do=do)

    def _trace(self, call: str, *arguments: object, result: int | OSError = 0) -> None:
        verbosef(Scope.O2CB, call, *arguments, result=result)


class _GoneError(Exception):
    """The set was removed."""


class _WaitedError(Exception):
    """Waiting for the mutex timed out."""
