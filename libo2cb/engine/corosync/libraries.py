"""Loads corosync's client libraries, and calls them."""

import socket
import threading
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache
from typing import Any, Final, NamedTuple

from libo2cb.engine.corosync._declared import ffi as _ffi
from libo2cb.engine.corosync.errors import OK, TRY_AGAIN, CorosyncError, LibraryMissing, LibraryTooOld, NotConnected

FFI: Final[Any] = _ffi
FIRST_PAUSE: Final = 0.002
MAX_PAUSE: Final = 0.1
RETRY_TIME: Final = 5.0
"""Seconds for which a call that returns CS_ERR_TRY_AGAIN is retried."""

CONNECTION_DESCRIPTORS: Final = 8
"""An upper bound on the descriptors that a library needs while connecting."""

_FILES: Final = {
    "cpg": ("libcpg.so.4", "libcpg4"),
    "quorum": ("libquorum.so.5", "libquorum5"),
    "cmap": ("libcmap.so.4", "libcmap4"),
    "cfg": ("libcfg.so.7", "libcfg7"),
}
_PREFIXES: Final = {"cpg": "cpg_", "quorum": "quorum_", "cmap": "cmap_", "cfg": "corosync_cfg_"}
"""Each library's function prefix. It is needed because cffi lists every declared function for every library."""
_connecting: Final = threading.Lock()
"""libqb's qb_hdb_handle_create has no lock, so two threads can get the same slot, and the later one ruins the other's
handle. That connection stays in its CPG group, but can be neither read nor closed. A hung corosync keeps this lock
held, which delays only calls that would wait for it anyway."""


class Libraries(NamedTuple):
    """The loaded libraries. Their functions are called as they are declared in build.py."""

    cpg: Any
    quorum: Any
    cmap: Any
    cfg: Any


@cache
def libraries() -> Libraries:
    """Return the libraries, loading them on the first call.

    Raises:
        LibraryMissing: one cannot be loaded; the error names the Debian package.
        LibraryTooOld: one lacks a declared function.
    """
    return Libraries(**{name: _load(name, *file) for name, file in _FILES.items()})


def file_of(name: str) -> str:
    """Return a library's file name."""
    return _FILES[name][0]


def _load(name: str, library: str, package: str) -> Any:
    """Load a library and resolve all its functions, so that a missing one is found now and not at its first call."""
    try:
        found = FFI.dlopen(library)
    except OSError as error:
        raise LibraryMissing(library, package, str(error)) from None
    for function in dir(found):
        if function.startswith(_PREFIXES[name]):
            try:
                getattr(found, function)
            except FFI.error:
                raise LibraryTooOld(library, function) from None
    return found


def call(library: Any, function: str, *arguments: Any) -> None:
    """Call a function once.

    Raises:
        CorosyncError: it did not return CS_OK.
    """
    if (error := getattr(library, function)(*arguments)) != OK:
        raise CorosyncError(function, error)


def call_with_retry(library: Any, function: str, *arguments: Any) -> None:
    """Call a function, retrying on CS_ERR_TRY_AGAIN. Blocks, so do not call it on the event loop.

    Raises:
        CorosyncError: it returned another error, or CS_ERR_TRY_AGAIN for RETRY_TIME.
    """
    if (error := retry_for_code(library, function, *arguments)) != OK:
        raise CorosyncError(function, error)


def retry_for_code(library: Any, function: str, *arguments: Any) -> int:
    """Call a function and return its code, retrying with backoff on CS_ERR_TRY_AGAIN. Blocks.

    Returns CS_ERR_TRY_AGAIN if that persists for RETRY_TIME.
    """
    return _retry(lambda: int(getattr(library, function)(*arguments)))


def _retry(call: Callable[[], int]) -> int:
    until, pause = time.monotonic() + RETRY_TIME, FIRST_PAUSE
    while True:
        error = call()
        if error != TRY_AGAIN or time.monotonic() > until:
            return error
        time.sleep(pause)
        pause = min(2 * pause, MAX_PAUSE)


def connect(library: Any, function: str, number: Any, *arguments: Any) -> None:
    """Connect by calling `PREFIX_initialize` or its equivalent, with retries as in `call_with_retry`. Blocks.

    Whatever a failed call leaves open is closed. quorum_model_initialize leaks its connection if corosync rejects its
    first request: A runs a library newer than its corosync, retries once a second, and would fill /dev/shm.

    Args:
        function: its initialize function.
        number: where the function stores the handle.

    Raises:
        NotConnected: connecting failed.
        OSError: this process is out of descriptors.
    """
    finalize = getattr(library, f"{function.removesuffix('_initialize').removesuffix('_model')}_finalize")
    errno = 0

    def attempt() -> int:
        nonlocal errno
        with _connecting:
            _need_descriptors()
            error, errno = int(getattr(library, function)(number, *arguments)), FFI.errno
            if error != OK:
                finalize(number[0])  # on a closed handle this only returns an error
        return error

    if (error := _retry(attempt)) != OK:
        raise NotConnected(function, error, errno)


def _need_descriptors() -> None:
    """Raise OSError unless enough descriptors are free for a connection.

    A library that gets no descriptor for its socket closes descriptor 0 instead, whoever owns it (measured on libqb
    2.0.6). The daemon's next file then gets number 0, and the next attempt closes that: a client's connection, or the
    log.
    """
    with ExitStack() as held:
        for _ in range(CONNECTION_DESCRIPTORS):
            held.enter_context(socket.socket(socket.AF_UNIX))
