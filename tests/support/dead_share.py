"""A network share whose server dies. It is FUSE, and needs root. Any name in it is a file of one page."""

import ctypes
import errno
import os
import select
import struct
import threading
from pathlib import Path

PAGE = 4096
_LOOKUP, _FORGET, _GETATTR, _SETATTR, _OPEN, _READ, _WRITE, _RELEASE, _INIT = 1, 2, 3, 4, 14, 15, 16, 18, 26
_ROOT, _FILE = 1, 2
_REQUEST = struct.Struct("=4xIQQ")
_ANSWER = struct.Struct("=IiQ")


def mount(source, point, fstype, options=""):
    """Make the system call, which takes any bytes as they are."""
    os.makedirs(point, exist_ok=True)  # noqa: PTH103 (the path can be bytes)
    source, point, fstype, options = map(os.fsencode, (source, point, fstype, options))
    if ctypes.CDLL(None, use_errno=True).mount(source, point, fstype, ctypes.c_ulong(0), options):
        raise OSError(ctypes.get_errno(), "cannot mount", point)


class Share:
    """It answers until `die`. Whoever asks after that waits until this process ends."""

    def __init__(self, point: Path):
        self._device = os.open("/dev/fuse", os.O_RDWR)
        mount("nas:/backup", point, "fuse", f"fd={self._device},rootmode=40000,user_id=0,group_id=0")
        self._is_dead = False
        self._server = threading.Thread(target=self._serve, daemon=True)
        self._server.start()

    def die(self):
        self._is_dead = True
        self._server.join()

    def _serve(self):
        while not self._is_dead:
            if not select.select([self._device], [], [], 0.05)[0]:
                continue
            operation, serial, node = _REQUEST.unpack_from(os.read(self._device, 1 << 20))
            if operation == _FORGET:
                continue
            body = _answer(operation, node)
            error = -errno.ENOSYS if body is None else 0
            body = body or b""
            os.write(self._device, _ANSWER.pack(_ANSWER.size + len(body), error, serial) + body)


def _answer(operation, node):
    """Nothing may be cached, so that every stat() asks the server."""
    if operation == _INIT:
        return struct.pack("=II12xI", 7, 22, PAGE)
    if operation == _LOOKUP:
        return struct.pack("=Q32x", _FILE) + _attributes(_FILE)
    if operation in {_GETATTR, _SETATTR}:
        return bytes(16) + _attributes(node)
    return {_OPEN: bytes(16), _READ: bytes(PAGE), _WRITE: struct.pack("=I4x", PAGE), _RELEASE: b""}.get(operation)


def _attributes(node):
    mode = 0o40755 if node == _ROOT else 0o100644
    return struct.pack("=QQ44xII20x", node, PAGE, mode, 1)
