"""Runs on a node: `dirty_load.py MIB stream|scatter` rewrites an image, while a neighbour flushes 4 KiB each second.

It prints the image's MiB/s, and the most MiB and seconds for which a flush has waited.
"""

import os
import sys
import threading
import time
from pathlib import Path


def written():
    return int(next(Path("/sys/block").glob("*da/stat")).read_text().split()[6]) >> 11


def flush(done, waits):
    file = os.open("/srv/vm/quiet", os.O_RDWR)
    while not done.wait(1):
        before, began = written(), time.monotonic()
        os.pwrite(file, b"q" * 4096, 0)
        os.fdatasync(file)
        waits.append((written() - before, time.monotonic() - began))


def main(size, pattern):
    file, block = os.open("/srv/vm/busy", os.O_RDWR), b"b" * (1 << 20)
    done, waits, began = threading.Event(), [(0, 0)], time.monotonic()
    neighbour = threading.Thread(target=flush, args=(done, waits))
    neighbour.start()
    for at in range(size):
        os.pwrite(file, block, (at if pattern == "stream" else at * 229 % size) << 20)
        # As a guest's journal may. A commit waits for all pages between the lowest and the highest one written.
        os.pwrite(file, block[:4096], (size << 20) - 4096)
    os.fdatasync(file)
    speed = size / (time.monotonic() - began)
    done.set()
    neighbour.join()
    print(speed, *map(max, zip(*waits, strict=True)))


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2])
