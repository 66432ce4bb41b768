"""In a guest: takes POSIX locks as real programs do, for the row "locks" of stock.py. Prints the mean microseconds.

real_locks.py lock PREFIX COUNT             lock and unlock each of so many files, as a mail store does
real_locks.py wait FILE COUNT PAUSE         the same for one file, with a pause before each lock
real_locks.py relock FILE                   for ever: lock, work for 1 ms, unlock, and lock again at once
real_locks.py sql FILE STATEMENT COUNT PAUSE
"""

import fcntl
import os
import sqlite3
import sys
import time
from collections.abc import Callable, Sequence
from functools import partial


def _open(path: str) -> int:
    return os.open(path, os.O_RDWR | os.O_CREAT, 0o600)


def _lock(descriptor: int, seconds: float = 0.0) -> None:
    fcntl.lockf(descriptor, fcntl.LOCK_EX)
    if seconds:
        time.sleep(seconds)
    fcntl.lockf(descriptor, fcntl.LOCK_UN)


def _print_mean(calls: Sequence[Callable[[], object]], pause: float = 0.0) -> None:
    spent = 0.0
    for call in calls:
        if pause:
            time.sleep(pause)
        began = time.monotonic()
        call()
        spent += time.monotonic() - began
    print(round(1e6 * spent / len(calls)))


def main() -> None:
    match sys.argv[1:]:
        case "lock", prefix, count:
            _print_mean([partial(_lock, _open(f"{prefix}{number}")) for number in range(int(count))])
        case "wait", path, count, pause:
            _print_mean([partial(_lock, _open(path))] * int(count), float(pause))
        case "relock", path:
            descriptor = _open(path)
            while True:
                _lock(descriptor, 0.001)
        case "sql", path, statement, count, pause:
            database = sqlite3.connect(path, timeout=60, isolation_level=None)
            database.execute("create table if not exists t(x)")
            _print_mean([lambda: database.execute(statement).fetchall()] * int(count), float(pause))
        case _:
            sys.exit(__doc__)


if __name__ == "__main__":
    main()
