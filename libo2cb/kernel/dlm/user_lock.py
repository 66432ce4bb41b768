"""Takes a cluster lock in the lockspace of a mounted filesystem, through libdlm.

The lock has no value block. The kernel allocates 32 bytes for the value block of a program's lock, but copies as many
as the lockspace was created with, and OCFS2 creates its lockspace with 64.
"""

import ctypes
import os
from collections.abc import Iterator
from contextlib import contextmanager
from ctypes import c_char, c_char_p, c_int, c_uint32, c_void_p
from typing import Final

from libo2cb.errors import ServiceUnavailable

_LIBRARY: Final = "libdlm_lt.so.3"
_EXCLUSIVE: Final = 5
_NO_QUEUE: Final = 1
_NO_DIRECTORY, _MUST_BE_NEW = 0x1, 0x8
"""DLM_LSFL_NODIR, on which all members of a lockspace have to agree, and DLM_LSFL_NEWEXCL."""


class _StatusBlock(ctypes.Structure):
    """struct dlm_lksb."""

    _fields_ = (("status", c_int), ("lock_id", c_uint32), ("flags", c_char), ("value_block", c_void_p))


def _load() -> ctypes.CDLL:
    try:
        libdlm = ctypes.CDLL(_LIBRARY, use_errno=True)
    except OSError as error:
        raise ServiceUnavailable(_LIBRARY, says="cannot be loaded", do="install libdlm3") from error
    libdlm.dlm_new_lockspace.argtypes = (c_char_p, c_uint32, c_uint32)
    libdlm.dlm_open_lockspace.argtypes = (c_char_p,)
    libdlm.dlm_new_lockspace.restype = libdlm.dlm_open_lockspace.restype = c_void_p
    libdlm.dlm_release_lockspace.argtypes = (c_char_p, c_void_p, c_int)
    request = (c_void_p, c_uint32, ctypes.POINTER(_StatusBlock), c_uint32, c_char_p, c_uint32)
    libdlm.dlm_ls_lock_wait.argtypes = (*request, c_uint32, c_void_p, c_void_p, c_void_p)
    libdlm.dlm_ls_unlock_wait.argtypes = (c_void_p, c_uint32, c_uint32, ctypes.POINTER(_StatusBlock))
    libdlm.dlm_ls_get_fd.argtypes = (c_void_p,)
    return libdlm


@contextmanager
def exclusive_lock(lockspace: str, resource: str, *, unmountable: bool = False) -> Iterator[int]:
    """Hold an exclusive lock. A process that is killed meanwhile keeps the lockspace from ending with the unmount.

    Args:
        unmountable: fail if a filesystem has the lockspace on any node, and let none join it meanwhile.

    Yields:
        The lock's descriptor. If this process dies, the lock lasts until the children that have inherited it end.

    Raises:
        BlockingIOError: somebody else holds the lock.
        OSError: the kernel refuses.
        ServiceUnavailable: libdlm is not installed.
    """
    libdlm, name, block = _load(), resource.encode(), _StatusBlock()
    # For a lockspace that exists, this only takes a reference.
    handle = libdlm.dlm_new_lockspace(lockspace.encode(), 0o600, _NO_DIRECTORY | _MUST_BE_NEW if unmountable else 0)
    if not handle:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), f"/dev/misc/dlm_{lockspace}")
    try:
        failed = libdlm.dlm_ls_lock_wait(handle, _EXCLUSIVE, block, _NO_QUEUE, name, len(name), 0, None, None, None)
        if code := ctypes.get_errno() if failed else block.status:
            raise OSError(code, os.strerror(code), resource)
        try:
            yield libdlm.dlm_ls_get_fd(handle)
        finally:
            libdlm.dlm_ls_unlock_wait(handle, block.lock_id, 0, block)
    finally:
        libdlm.dlm_release_lockspace(lockspace.encode(), handle, 0)


def release_abandoned(lockspace: str) -> None:
    """Give up the reference of a holder that was killed, if the lockspace is still there. Raises ServiceUnavailable."""
    libdlm = _load()
    if handle := libdlm.dlm_open_lockspace(lockspace.encode()):
        libdlm.dlm_release_lockspace(lockspace.encode(), handle, 0)
