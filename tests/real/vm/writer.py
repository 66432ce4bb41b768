"""A service for a guest: `writer.py FILE` appends to a file that other nodes append to, so each write needs the DLM.

/run/writes gets a line for each write, with the seconds that it took.
"""

import os
import signal
import sys
import time

if __name__ == "__main__":
    flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND
    shared, record = os.open(sys.argv[1], flags), os.open("/run/writes", flags)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    while signal.sigtimedwait({signal.SIGTERM}, float(os.environ.get("PAUSE", "1"))) is None:
        begin = time.monotonic()
        os.write(shared, f"{os.uname().nodename}\n".encode())
        os.write(record, b"%.3f\n" % (time.monotonic() - begin))
