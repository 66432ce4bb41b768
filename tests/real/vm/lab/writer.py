"""A service for a guest: `writer.py FILE` shares a file with another node, so each write needs the DLM.

/run/writes gets a line for each write, with the seconds that it took. n1 has the odd lines of the file, and n2 the
even ones: with O_APPEND, OCFS2 lets them overwrite each other. For as long as it runs, it holds a POSIX lock on
its first line.
"""

import fcntl
import os
import signal
import sys
import time
from contextlib import suppress

if __name__ == "__main__":
    flags = os.O_WRONLY | os.O_CREAT
    with suppress(FileExistsError):  # OCFS2's answer if the other node creates it at the same moment
        os.close(os.open(sys.argv[1], flags))
    shared, record = os.open(sys.argv[1], flags), os.open("/run/writes", flags | os.O_APPEND)
    line = f"{os.uname().nodename}\n".encode()
    at = (int(line[1:]) - 1) * len(line)
    fcntl.lockf(shared, fcntl.LOCK_EX, len(line), at)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    while signal.sigtimedwait({signal.SIGTERM}, float(os.environ.get("PAUSE", "1"))) is None:
        begin = time.monotonic()
        at += 2 * os.pwrite(shared, line, at)
        os.write(record, b"%.3f\n" % (time.monotonic() - begin))
