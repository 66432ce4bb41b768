"""Programs whose POSIX locks must behave as on a local filesystem: lock_programs.py NAME PATH [WORD...].

Each prints what happened. Their pauses only let the other process reach its wait; none is a limit.
"""

import ctypes
import errno
import fcntl
import os
import signal
import struct
import sys
import threading
import time
from contextlib import suppress

LIBC = ctypes.CDLL(None, use_errno=True)


def lock(fd, command, kind=fcntl.F_WRLCK, byte=0):
    """Python's own fcntl would repeat the call after EINTR."""
    failed = LIBC.fcntl(fd, command, struct.pack("hhqqi4x", kind, 0, byte, 1, 0))
    return errno.errorcode.get(ctypes.get_errno(), "unknown").replace("EDEADLOCK", "EDEADLK") if failed else "locked"


def opened(path):
    return os.open(path, os.O_RDWR | os.O_CREAT)


def child(work):
    if pid := os.fork():
        return pid
    print(work() or "", flush=True)
    return os._exit(0)


def signals(path):
    """A stop, a handler with SA_RESTART, and one without."""
    fd = opened(path)
    for number, interrupts in ((signal.SIGUSR1, False), (signal.SIGUSR2, True)):
        signal.signal(number, lambda *_: None)
        signal.siginterrupt(number, interrupts)
    for sent in ((signal.SIGSTOP, signal.SIGCONT), (signal.SIGUSR1,), (signal.SIGUSR2,)):
        lock(fd, fcntl.F_SETLK)
        waiter = child(lambda: lock(fd, fcntl.F_SETLKW))
        for number in sent:
            time.sleep(1)
            os.kill(waiter, number)
        time.sleep(3)
        lock(fd, fcntl.F_SETLK, fcntl.F_UNLCK)
        os.wait()


def close_beside_a_wait(path):
    fd = opened(path)
    lock(fd, fcntl.F_SETLK)

    def wait():
        lock(fd, fcntl.F_SETLK, byte=5)
        threading.Timer(1, lambda: os.close(opened(path))).start()
        return lock(fd, fcntl.F_SETLKW)

    child(wait)
    time.sleep(3)
    os.close(fd)
    os.wait()


def upgrades(path):
    """Two readers both want to write: first processes, and then open files, which are killed after a while."""

    def upgrade(command, delay):
        fd = opened(path)
        lock(fd, command, fcntl.F_RDLCK)
        time.sleep(delay)
        signal.alarm(4 if command == fcntl.F_OFD_SETLKW else 0)
        return lock(fd, command)

    for command in (fcntl.F_SETLKW, fcntl.F_OFD_SETLKW):
        for pid in [child(lambda it=(command, delay): upgrade(*it)) for delay in (1, 2)]:
            os.waitpid(pid, 0)


def killed_child(path):
    shared, other = opened(path), opened(path)
    lock(other, fcntl.F_OFD_SETLK)
    lock(shared, fcntl.F_OFD_SETLK, byte=5)
    waiter = child(lambda: lock(shared, fcntl.F_OFD_SETLKW))
    time.sleep(1)
    os.kill(waiter, signal.SIGKILL)
    os.wait()
    print(lock(other, fcntl.F_OFD_SETLK, byte=5))
    os.close(shared)
    print(lock(other, fcntl.F_OFD_SETLK, byte=5))


def reader_beside_a_downgrade(path, daemon):
    """The daemon finds both requests at once, and priorities let the reader run before the writer."""
    fd, daemon = opened(path), int(daemon)
    lock(fd, fcntl.F_SETLK)
    os.sched_setscheduler(daemon, os.SCHED_RR, os.sched_param(2))
    os.kill(daemon, signal.SIGSTOP)

    def read():
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))
        time.sleep(0.5)
        while lock(fd, fcntl.F_SETLK, fcntl.F_RDLCK) != "locked":
            time.sleep(0.1)

    child(read)
    child(lambda: time.sleep(1) or os.kill(daemon, signal.SIGCONT))
    lock(fd, fcntl.F_SETLK, fcntl.F_RDLCK)
    os.wait()
    os.wait()
    os.sched_setscheduler(daemon, os.SCHED_OTHER, os.sched_param(0))
    os.close(fd)
    print(lock(opened(path), fcntl.F_SETLK))


def hold_and_wait(held, wanted):
    fd = opened(held)
    lock(fd, fcntl.F_SETLK)
    os.write(fd, b".")
    while not os.fstat(other := opened(wanted)).st_size:
        os.close(other)
        time.sleep(0.2)
    print(os.getpid(), flush=True)
    print(lock(other, fcntl.F_SETLKW))


def take_a_turn(path, name):
    fd = os.open(path, os.O_WRONLY | os.O_CREAT)
    lock(fd, fcntl.F_SETLKW)
    print("holds", flush=True)
    while os.access("/run/hold", os.F_OK):
        time.sleep(0.1)
    os.pwrite(fd, f"{name} ".encode(), os.fstat(fd).st_size)
    time.sleep(0.3)


def keep_locking(path):
    fd = opened(path)
    while True:
        lock(fd, fcntl.F_SETLKW)
        time.sleep(0.002)
        lock(fd, fcntl.F_SETLK, fcntl.F_UNLCK)


def wait_with_a_timer(path):
    """For each of ten locks, how often a timer of 25 ms has interrupted the wait; at most 200 times."""
    fd = opened(path)
    signal.signal(signal.SIGALRM, lambda *_: None)
    for _ in range(10):
        time.sleep(0.3)
        signal.setitimer(signal.ITIMER_REAL, 0.025, 0.025)
        count = next((count for count in range(200) if lock(fd, fcntl.F_SETLKW) == "locked"), 200)
        signal.setitimer(signal.ITIMER_REAL, 0)
        lock(fd, fcntl.F_SETLK, fcntl.F_UNLCK)
        print(count)


if __name__ == "__main__":
    with suppress(KeyboardInterrupt):
        globals()[sys.argv[1]](*sys.argv[2:])
