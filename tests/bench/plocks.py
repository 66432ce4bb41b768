"""`python -m tests.bench.plocks [SIZE...]`: time and memory of POSIX locks as ranges and waiters grow.

It runs the workloads of tests/plocks/workloads.py on the lock manager alone, each in a child process. Times are CPU
time, without the garbage collector. The longest step is how long the event loop would be blocked.
"""

import argparse
import gc
import json
import multiprocessing
import resource
import time

from tests.plocks.workloads import WORKLOADS, steps

SIZES = (1000, 10_000, 100_000)


def _peak_bytes():
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss << 10


def _run(name, size):
    gc.disable()
    memory, longest = _peak_bytes(), 0.0
    began = last = time.thread_time()
    for count, _ in enumerate(steps(name, size)):
        if not count % 8:  # reading this clock is a system call
            now = time.thread_time()
            longest, last = max(longest, now - last), now
    return {
        "microseconds_each": round((last - began) / size * 1e6),
        "bytes_each": (_peak_bytes() - memory) // size,
        "longest_step_ms": round(longest * 1e3, 1),
    }


def measure(sizes=SIZES):
    """Return the figures by workload and size."""
    with multiprocessing.get_context("fork").Pool(1, maxtasksperchild=1) as pool:
        return {name: {size: pool.apply(_run, (name, size)) for size in sizes} for name in WORKLOADS}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sizes", nargs="*", type=int, default=SIZES, metavar="SIZE", help="default: %(default)s")
    print(json.dumps(measure(parser.parse_args().sizes), indent=2))
