"""In a guest: times system calls on the first COUNT volumes, and prints a number for each.

mount COUNT, umount COUNT     one after the other; seconds that each took
write COUNT                   all at once, to the file "baton"; the time of day at which each came back
"""

import ctypes
import os
import sys
import threading
import time

_LIBC = ctypes.CDLL(None, use_errno=True)


def _timed(call, *arguments) -> float:
    begun = time.monotonic()
    if call(*arguments):
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), arguments[0])
    return time.monotonic() - begun


def _write(volume: int, ends: list[float]) -> None:
    baton = os.open(f"/mnt/{volume}/baton", os.O_WRONLY | os.O_APPEND)
    os.write(baton, b"x")
    ends.append(time.time())
    os.close(baton)


def main(what: str, count: int) -> list[float]:
    volumes = range(count)
    if what == "mount":
        how = (b"ocfs2", ctypes.c_ulong(0), b"cluster_stack=pcmk")
        return [_timed(_LIBC.mount, b"/dev/vd%c" % (ord("a") + it), b"/mnt/%d" % it, *how) for it in volumes]
    if what == "umount":
        return [_timed(_LIBC.umount, b"/mnt/%d" % it) for it in volumes]
    ends: list[float] = []
    writers = [threading.Thread(target=_write, args=(it, ends)) for it in volumes]
    for writer in writers:
        writer.start()
    for writer in writers:
        writer.join()
    assert len(ends) == count
    return ends


if __name__ == "__main__":
    print(*main(sys.argv[1], int(sys.argv[2])))
