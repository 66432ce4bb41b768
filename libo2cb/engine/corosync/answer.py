"""Answers corosync's shutdown request from a separate process.

corosync_cfg_replyto_shutdown leaks the connection that it is called on until the process exits, even if it is closed
(measured on 3.1.7). That leaks a descriptor, 3 MB of shared memory and, while corosync runs, a listener whose silence
vetoes every later request. A short-lived process releases all of it on exit. This works because corosync counts the
answers without checking which connection they come from.

This file is also the program that the process runs: `python answer.py LIBRARY 1`.
"""

import ctypes
import subprocess
import sys
from typing import Final

OK: Final = 1
ANSWER_TIME: Final = 5.0
"""Seconds until the process is killed. corosync waits no longer, and a later answer might apply to a new request."""


def answer(library: str, *, allow: bool) -> bool:
    """Answer the pending shutdown request, if there is one. Blocks.

    Args:
        library: the file name of corosync's cfg library.
        allow: whether corosync may shut down.

    Returns:
        False if the helper process could not be started, or failed.
    """
    command = (sys.executable, "-I", "-S", __file__, library, str(int(allow)))
    try:
        done = subprocess.run(  # noqa: S603 (our own program)
            command, stdin=subprocess.DEVNULL, capture_output=True, timeout=ANSWER_TIME, check=False
        )
    except subprocess.TimeoutExpired:
        return True  # corosync hangs
    except OSError:
        return False
    return done.returncode == 0


def main(library: str, reply: str) -> int:
    """Connect and answer; return 0 if corosync received the answer."""
    cfg, handle = ctypes.CDLL(library), ctypes.c_uint64()
    error = cfg.corosync_cfg_initialize(ctypes.byref(handle), None)
    if error == OK:
        error = cfg.corosync_cfg_replyto_shutdown(handle, int(reply))
    return int(error != OK)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
