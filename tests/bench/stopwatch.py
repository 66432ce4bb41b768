"""In a guest: times system calls, and prints a number for each.

mount COUNT, umount COUNT     the first COUNT volumes, one after the other; seconds that each took
write COUNT                   to the file "baton" on each of them, all at once; the time of day at which each returned
visit COUNT                   mounts and unmounts the first volume COUNT times; seconds that each call took
idle COUNT                    sleeps COUNT times; the percentage of each sleep in which the only processor was busy

With DEVICE and DIRECTORY after COUNT, the process looks like the mount.ocfs2 that calls mount(2) on a real node. The
daemon reads a mount's options from that command.
"""

import ctypes
import os
import sys
import threading
import time

_LIBC = ctypes.CDLL(None, use_errno=True)
_PR_SET_NAME = 15
_REST = 0.5
"""Seconds after each call of a visit, in which the other nodes finish their recovery."""
_IDLE = 4.0
"""Seconds of each sleep: the health monitor reads each disk once in that time."""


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


def _idle_seconds() -> float:
    """A tickless kernel measures idle time exactly, but only samples the busy time."""
    with open("/proc/stat", "rb") as stat:  # noqa: PTH123 (importing pathlib is slow in a guest)
        idle, iowait = stat.readline().split()[4:6]
    return (int(idle) + int(iowait)) / os.sysconf("SC_CLK_TCK")


def _busy_percent() -> float:
    idle, begun = _idle_seconds(), time.monotonic()
    time.sleep(_IDLE)
    return max(0.0, 100 * (1 - (_idle_seconds() - idle) / (time.monotonic() - begun)))


def main(what: str, count: int) -> list[float]:
    volumes = range(count)
    if what == "idle":
        time.sleep(_IDLE)  # for the work that follows the mounts
        return [_busy_percent() for _ in range(count)]
    if what == "visit":
        seconds = []
        for call in ("mount", "umount") * count:
            seconds += main(call, 1)
            time.sleep(_REST + os.urandom(1)[0] / 25_600)  # up to 10 ms more, to meet the kernels' ticks at any phase
        return seconds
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
    if sys.argv[3:]:
        _LIBC.prctl(_PR_SET_NAME, b"mount.ocfs2")
    print(*main(sys.argv[1], int(sys.argv[2])))
