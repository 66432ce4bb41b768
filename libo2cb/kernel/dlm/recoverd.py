"""Watches and slows fs/dlm's recovery threads. Their work is the only sign of the last step besides the log."""

import os
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

from libo2cb.kernel.tasks import procfs
from libo2cb.programs import with_system_path

_SCHED_DEADLINE: Final = 6
_SLOW: Final = """
trap '' HUP INT QUIT TERM USR1
chrt --deadline --sched-runtime 10000000 --sched-period 20000000 --pid 0 "$1" || exit
read -r _
chrt --other --pid 0 "$1"
"""
"""Only this policy makes a thread pause although a processor is idle. The times are nanoseconds."""


def is_computing(proc: Path = Path("/proc")) -> bool:
    """Return whether the recovery thread of any lockspace is running or runnable. Nothing shows of which lockspace.

    A thread that waits for another node does not count, because that can last for ever.
    """
    return "R" in states(proc).values()


def states(proc: Path = Path("/proc")) -> dict[int, str]:
    """Return the letter of each recovery thread's state, by its pid."""
    found = {}
    for pid in procfs.kernel_threads("dlm_recoverd", proc):
        with suppress(OSError):  # it has exited
            found[pid] = chr((proc / f"{pid}/stat").read_bytes().rpartition(b") ")[2][0])
    return found


def slow_until_closed(pid: int, pipe: BinaryIO) -> str:
    """Hold a thread to half a processor until the other end of a pipe is closed. Blocks until then, and closes `pipe`.

    A child process does it, so the thread also gets its policy back if the caller is killed.

    Returns:
        Why the thread could not be slowed; empty if it was.
    """
    with pipe:
        if os.sched_getscheduler(pid) != os.SCHED_OTHER:
            return "it does not have the default scheduling policy"
        done = subprocess.run(  # noqa: S603 (the script is constant)
            ("/bin/sh", "-c", _SLOW, "sh", str(pid)),
            stdin=pipe,
            capture_output=True,
            check=False,
            env=with_system_path(),
        )
    return os.fsdecode(done.stderr).strip()


def restore_all(proc: Path = Path("/proc")) -> None:
    """Give each recovery thread that is still slowed its default policy back."""
    for pid in states(proc):
        with suppress(ProcessLookupError):
            if os.sched_getscheduler(pid) == _SCHED_DEADLINE:
                os.sched_setscheduler(pid, os.SCHED_OTHER, os.sched_param(0))
