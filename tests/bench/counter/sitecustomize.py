"""With this folder in PYTHONPATH, a process counts its function calls into the file $COST_COUNTS/PID (see cost.py)."""

import mmap
import os
import sys
import threading


def _count_calls(folder):
    fd = os.open(f"{folder}/{os.getpid()}", os.O_RDWR | os.O_CREAT | os.O_TRUNC)
    os.ftruncate(fd, 8)
    total = memoryview(mmap.mmap(fd, 8)).cast("Q")
    os.close(fd)

    def profile(_frame, event, _argument):
        if event in ("call", "c_call"):
            total[0] += 1

    threading.setprofile(profile)
    sys.setprofile(profile)


if "COST_COUNTS" in os.environ:
    _count_calls(os.environ["COST_COUNTS"])
