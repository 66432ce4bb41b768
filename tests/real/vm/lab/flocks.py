"""The load of race.py, in a guest: `flocks.py DIRECTORY` locks 400 files, one every 10 ms, each in a thread of its own.

Each flock(2) needs a new DLM resource, so about half of them ask the other node who its master is. None waits for
another, so calls keep arriving while that node is dead. The host drives it through files in /out.
"""

import fcntl
import os
import sys
import threading
import time
from pathlib import Path

FILES, PAUSE, PATIENCE = 400, 0.01, 10


def consume(name):
    while not Path("/out", name).exists():
        time.sleep(0.1)
    Path("/out", name).unlink()


def main(directory):
    files = [os.open(f"{directory}/{number}", os.O_RDONLY | os.O_CREAT) for number in range(FILES)]
    locked, failed = [], []

    def lock(file):
        try:
            fcntl.flock(file, fcntl.LOCK_EX)
        except OSError:
            failed.append(file)
        else:
            locked.append(file)

    threading.stack_size(1 << 17)
    print("ready", flush=True)
    consume("killed")
    begin = time.monotonic()
    for index, file in enumerate(files):
        time.sleep(max(0, begin + index * PAUSE - time.monotonic()))
        threading.Thread(target=lock, args=(file,), daemon=True).start()
    consume("recovered")
    returned, since = 0, time.monotonic()
    while returned < FILES and time.monotonic() - since < PATIENCE:
        time.sleep(0.1)
        if len(locked) + len(failed) > returned:
            returned, since = len(locked) + len(failed), time.monotonic()
    if returned == FILES:
        for file in files:
            os.close(file)
    print(f"failed {len(failed)} hung {FILES - returned}", flush=True)


if __name__ == "__main__":
    main(sys.argv[1])
